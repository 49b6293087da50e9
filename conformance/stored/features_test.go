// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/replicator"
)

// regions is the setup of the archives in features/. Broker 1 has POP state and users, and is the source of a route to Broker 2.
var regions = setup{brokers: 2, regions: true}

const invisibleTime = 2 * time.Minute

func routeFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "hz-to-sh.conf")
	text := fmt.Sprintf("from=hz\nfromNamesrvAddr=%s\nto=sh\ntoNamesrvAddr=%s\ntopics=Mirrored\nstart=latest\n", serverAddr(0), serverAddr(targetNameServer))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	return file
}

// numbered returns the bodies of the messages numbered from to to-1.
func numbered(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, fmt.Sprint("message ", i))
	}
	return bodies
}

func (p peer) sendAll(topic string, bodies []string) {
	for _, body := range bodies {
		p.send(topic, 0, body)
	}
}

// pop takes up to n messages of the topic Popped, and returns their bodies and the receipt of the first.
func (p peer) pop(group string, n int32) (bodies []string, receipt protocol.PopReceipt) {
	p.t.Helper()
	return p.popFor(invisibleTime, group, n)
}

func (p peer) popFor(invisibleTime time.Duration, group string, n int32) (bodies []string, receipt protocol.PopReceipt) {
	p.t.Helper()
	response, err := p.client.Call(p.t.Context(), p.addr, protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{
		ConsumerGroup: group, Topic: "Popped", QueueID: protocol.PopAnyQueue, MaxMsgNums: n, InvisibleMs: invisibleTime.Milliseconds(), Order: new(group == "ordered"),
	}))
	require.NoError(p.t, err)
	if response.Code == protocol.PollingTimeout {
		return nil, receipt
	}
	require.Equal(p.t, protocol.Success, response.Code, response.Remark)
	for records := response.Body; len(records) > 0; records = records[message.RecordSize(records):] {
		var m message.Message
		require.NoError(p.t, message.DecodeRecord(records[:message.RecordSize(records)], &m))
		bodies = append(bodies, string(m.Body))
	}
	popTime, _ := response.Field("popTime")
	reviveQueue, _ := response.Field("reviveQid")
	receipt, err = protocol.ParsePopReceipt(fmt.Sprint("0 ", popTime, " ", invisibleTime.Milliseconds(), " ", reviveQueue, " 0 broker-a 0 0"))
	require.NoError(p.t, err)
	return bodies, receipt
}

// writeFeatures creates in-flight POP messages, users and a route with a backlog, then ends the servers.
func (w *writer) writeFeatures(kill bool) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	end := map[bool]func(*target.Process) error{false: (*target.Process).Stop, true: (*target.Process).Kill}[kill]
	saved := func(file, text string) {
		testkit.Eventually(w.t, func() bool {
			content, err := os.ReadFile(filepath.Join(w.dir, file))
			return err == nil && strings.Contains(string(content), text)
		}, file)
	}
	w.extra = map[int]map[string]string{2: {"routes": routeFile(w.t)}}
	w.start(0)
	w.start(targetNameServer)
	w.start(1)
	source := peer{w.t, client, serverAddr(1)}
	source.call(protocol.UpdateAndCreateTopic, nil, "topic", "Mirrored", "defaultTopic", message.DefaultTopic, "readQueueNums", "1", "writeQueueNums", "1",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false")
	source.send("Mirrored", 0, "before the route")
	testkit.Eventually(w.t, func() bool {
		response, err := client.Call(w.t.Context(), serverAddr(0), request(protocol.GetRouteInfoByTopic, nil, "topic", "Mirrored"))
		return err == nil && response.Code == protocol.Success
	}, "the topic's route")
	w.start(2)
	saved("target-names/kvConfig.json", "queues:hz:Mirrored")
	source.sendAll("Mirrored", numbered(0, 20))
	testkit.Eventually(w.t, func() bool { return peer{w.t, client, serverAddr(2)}.end("Mirrored", 0) == 20 }, "the replicated messages")
	require.NoError(w.t, end(w.running[2]))
	delete(w.running, 2)
	source.sendAll("Mirrored", numbered(20, 25))

	source.call(protocol.AuthCreateUser, []byte(`{"username":"shop","password":"secret of shop"}`), "username", "shop")
	source.call(protocol.AuthCreateAcl, []byte(`{"subject":"User:shop","policies":[{"entries":[`+
		`{"resource":"Topic:*","actions":["Pub"],"decision":"Allow"},{"resource":"Topic:Popped","actions":["Pub"],"decision":"Deny"}]}]}`), "subject", "User:shop")

	source.sendAll("Popped", numbered(0, 6))
	for _, group := range []string{"unordered", "ordered"} {
		source.call(protocol.UpdateAndCreateSubscriptionGroup, fmt.Appendf(nil, `{"groupName":%q}`, group))
	}
	bodies, receipt := source.pop("unordered", 4)
	require.Equal(w.t, numbered(0, 4), bodies)
	of := []string{"consumerGroup", "unordered", "topic", "Popped", "queueId", "0", "extraInfo", receipt.String()}
	source.call(protocol.AckMessage, nil, append(of, "offset", "1")...)
	source.call(protocol.ChangeMessageInvisibleTime, nil, append(of, "offset", "2", "invisibleTime", fmt.Sprint((3*invisibleTime/2).Milliseconds()))...)
	bodies, _ = source.pop("ordered", 2)
	require.Equal(w.t, numbered(0, 2), bodies)
	saved("1/config/consumerOffset.json", "\"Popped@unordered\":{\n\t\t\t\"0\":4")
	saved("1/config/consumerOrderInfo.json", "Popped@ordered")
	w.end(end)
	require.NoError(w.t, client.Close())
}

// The current build continues from the POP state, users and route progress of each earlier release.
func TestFeaturesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	eachArchive(t, "testdata/*/features/*.tar.gz", func(t *testing.T, _, dir string, written time.Time) {
		w := newTestbed(t, regions, dir, written.Add(time.Second))
		w.start(1)
		w.start(2)
		w.requirePops(written)
		w.requireRoute()
		w.requireUsers()
	})
}

// requirePops checks that in-flight messages stay invisible for their invisible time, and that only the unacknowledged
// ones are redelivered.
func (w *testbed) requirePops(written time.Time) {
	p := w.at(1)
	bodies, _ := p.pop("ordered", 32)
	require.Empty(w.t, bodies, "the ordered queue is blocked by its messages in flight")
	var retried []string
	testkit.Eventually(w.t, func() bool {
		w.clock.Advance(5 * time.Second)
		retried = p.bodies("%RETRY%unordered_Popped")
		return slices.Contains(retried, "message 2")
	}, "the message whose invisible time was extended")
	require.Equal(w.t, []string{"message 0", "message 3", "message 2"}, retried)
	require.Greater(w.t, p.read("%RETRY%unordered_Popped", 0)[0].StoreTimestampMs, written.Add(invisibleTime-20*time.Second).UnixMilli())
	bodies, _ = p.pop("unordered", 32)
	require.ElementsMatch(w.t, append(retried, numbered(4, 6)...), bodies)
	bodies, _ = p.pop("ordered", 32)
	require.Equal(w.t, numbered(0, 6), bodies)
}

// requireRoute checks that the route resumes: with start=latest, a route without its progress would skip the backlog.
func (w *testbed) requireRoute() {
	cfg, err := replicator.Load(routeFile(w.t))
	require.NoError(w.t, err)
	log := new(serverLog)
	r, err := replicator.New(cfg, replicator.Deps{Clock: w.clock, Log: zerolog.New(log), Dial: w.network.Dial, ClientID: "upgraded"})
	require.NoError(w.t, err)
	w.at(1).sendAll("Mirrored", numbered(25, 30))
	defer r.Close()
	stop := w.run(r.Run, log)
	defer stop()
	testkit.Eventually(w.t, func() bool {
		w.clock.Advance(200 * time.Millisecond)
		return slices.Contains(w.at(2).bodies("Mirrored"), "message 29")
	}, "the last replicated message")
	require.Equal(w.t, numbered(0, 30), w.at(2).bodies("Mirrored"))
}

// requireUsers turns access control on, and checks the stored password and policy.
func (w *testbed) requireUsers() {
	w.nodes[1].stop()
	w.extra = map[int]map[string]string{1: {"authenticationEnabled": "true", "authorizationEnabled": "true",
		"innerClientAuthenticationCredentials": `{"accessKey":"inner","secretKey":"secret of inner"}`}}
	w.start(1)
	send := func(password, topic string) error {
		cfg := remoting.DefaultClientConfig()
		cfg.Signer = remoting.Credentials{AccessKey: "shop", SecretKey: password}
		client := remoting.NewClient(cfg, nil, zerolog.Nop(), w.network.Dial)
		return errors.Join(peer{w.t, client, serverAddr(1)}.trySend(topic, []byte("signed")), client.Close())
	}
	require.NoError(w.t, send("secret of shop", "Mirrored"))
	require.ErrorContains(w.t, send("secret of shop", "Popped"), "no permission")
	require.ErrorContains(w.t, send("wrong", "Mirrored"), "signature")
}
