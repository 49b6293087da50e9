// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/mqadmin"
)

// run is one execution of the script against one cluster.
type run struct {
	cluster *target.Cluster
	java    *driver
	client  *remoting.Client
	words   map[string]string // values of the {placeholders} in the script
	servers []printed         // the Java mqadmin's output for each step, masked for comparison between servers
	tools   []both            // both tools' output for each step, masked for comparison with each other
	popped  protocol.PopReceipt
}

type both struct{ java, ours printed }

func newRun(t *testing.T, c *target.Cluster, java *driver, prefix string) *run {
	t.Helper()
	r := &run{cluster: c, java: java, client: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), nil)}
	t.Cleanup(func() { _ = r.client.Close() })
	r.words = map[string]string{"p": prefix, "ns": r.cluster.Names.Addr, "broker": r.cluster.Broker.Addr, "dir": t.TempDir()}
	r.write(t, "topics.json", `[{"topicName":"{p}ListA","readQueueNums":2,"writeQueueNums":2,"perm":6},`+
		`{"topicName":"{p}ListB","readQueueNums":3,"writeQueueNums":3,"perm":6}]`)
	r.write(t, "groups.json", `[{"groupName":"{p}Listed","retryMaxTimes":3}]`)
	return r
}

func (r *run) write(t *testing.T, name, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(r.words["dir"], name), []byte(r.fill(text)), 0o644))
}

// fill expands the {placeholders} in text.
func (r *run) fill(text string) string {
	for name, value := range r.words {
		text = strings.ReplaceAll(text, "{"+name+"}", value)
	}
	return text
}

// all runs every step of the script.
func (r *run) all(t *testing.T) {
	t.Helper()
	for _, s := range script {
		require.NoError(t, r.step(s), "%s: %s", r.cluster.Kind, s.line)
	}
}

func (r *run) step(s step) error {
	if s.before != nil {
		if err := s.before(r); err != nil {
			return err
		}
	}
	words := strings.Fields(r.fill(s.line))
	if words[0] != "help" {
		words = append(words, "-n", r.words["ns"])
	}
	limit := time.Minute
	if s.seconds > 0 {
		limit = time.Duration(s.seconds) * time.Second
	}
	java, err := r.java.run(limit, words...)
	if err != nil {
		return err
	}
	for name, expression := range s.keep {
		found := regexp.MustCompile(expression).FindStringSubmatch(java.out)
		if found == nil {
			return fmt.Errorf("nothing to keep as %s in:\n%s%s", name, java.out, java.err)
		}
		r.words[name] = found[1]
	}
	tools := both{}
	if s.tool {
		if s.seconds > 0 {
			java.err = "" // Java reports the interruption as an error
			words = append(words, "--max-seconds", strconv.Itoa(s.seconds))
		}
		tools = both{r.mask(s, java, false), r.mask(s, runTool(words...), false)}
		if words[0] != "help" && !sending[s.command()] {
			if document := runTool(append(words, "--output", "json")...).out; !json.Valid([]byte(document)) {
				return fmt.Errorf("this is not a JSON document:\n%s", document)
			}
		}
	}
	r.servers, r.tools = append(r.servers, r.mask(s, java, true)), append(r.tools, tools)
	return nil
}

// sending lists the commands that send messages, and so are not run again for their JSON output.
var sending = map[string]bool{"sendMessage": true, "sendMsgStatus": true, "checkMsgSendRT": true, "clusterRT": true}

// runTool runs rocketd admin in this process, with an empty environment.
func runTool(words ...string) printed {
	var out, err bytes.Buffer
	mqadmin.Main(words, &out, &err, func(string) string { return "" })
	return printed{out.String(), err.String()}.maskRelease()
}

// unservedOption returns the ledger ID for unsupported commands if rocketd admin rejected an option of step i as
// unsupported.
func (r *run) unservedOption(i int) []string {
	if strings.Contains(r.tools[i].ours.err, "which is not served yet.") {
		return []string{toolLedger}
	}
	return nil
}

// stored waits until the sent messages are readable.
func stored(r *run) error { return r.cluster.WaitStored(r.words["p"]+"One", 4) }

// online registers a producer and a consumer with a fixed client ID, and commits an offset for the consumer.
func online(r *run) error {
	group, topic := r.words["p"]+"Group", r.words["p"]+"One"
	tagged := protocol.SubscriptionData{Topic: topic, SubString: "TagA", TagsSet: []string{"TagA"}, CodeSet: []int32{2598919}, SubVersion: 1, ExpressionType: "TAG"}
	if err := r.sendHeartbeat(group, tagged, protocol.ProducerData{GroupName: r.words["p"] + "Producers"}); err != nil {
		return err
	}
	return r.call(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: group, Topic: topic, QueueID: 1, CommitOffset: 1}))
}

// filtering registers a consumer with an SQL92 filter.
func filtering(r *run) error {
	return r.sendHeartbeat(r.words["p"]+"Filtering", protocol.SubscriptionData{Topic: r.words["p"] + "One", SubString: "a > 4", SubVersion: 1, ExpressionType: "SQL92"})
}

// sendHeartbeat registers a consumer of group, and optionally producers.
func (r *run) sendHeartbeat(group string, sub protocol.SubscriptionData, producers ...protocol.ProducerData) error {
	body, err := fastjson.Marshal(protocol.Heartbeat{
		ClientID:        "127.0.0.1@client",
		ProducerDataSet: producers,
		ConsumerDataSet: []protocol.ConsumerData{{
			GroupName: group, ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING", ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
			SubscriptionDataSet: []protocol.SubscriptionData{sub},
		}},
	})
	if err != nil {
		return err
	}
	heartbeat := protocol.NewRequest(protocol.HeartBeat, &protocol.Empty{})
	heartbeat.Body = body
	return r.call(heartbeat)
}

func (r *run) call(cmd *protocol.Command) error {
	_, err := r.request(cmd)
	return err
}

func (r *run) request(cmd *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	resp, err := r.client.Call(ctx, r.words["broker"], cmd)
	if err == nil && resp.Code != protocol.Success {
		err = fmt.Errorf("%s: response code %d: %s", protocol.RequestName(cmd.Code), resp.Code, resp.Remark)
	}
	return resp, err
}
