// SPDX-License-Identifier: Apache-2.0

// redrive_command_test.go: mqadmin redrive on two Brokers.

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// addDeadLetters gives each Broker n dead letters of the group G, with the keys k0, k1 and so on.
func (c *drainCluster) addDeadLetters(n int) {
	c.succeeds("updateSubGroup -c DefaultCluster -g G --strict")
	for _, b := range []*liveBroker{c.a, c.b} {
		for i := range n {
			fields := sendFields("%DLQ%G", "queueId=0 properties="+props(fmt.Sprintf("RETRY_TOPIC=T UNIQ_KEY=ID%d KEYS=k%[1]d", i)))
			resp, err := b.Handle(c.t.Context(), c.peer, remotingtest.Request(protocol.SendMessage, fields, "x"))
			require.NoError(c.t, err)
			require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
		}
	}
	time.Sleep(5 * time.Second) // until the NameServer has the topic
}

func TestTheRedriveCommandKeepsItsRateAndOutlastsARestart(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.addDeadLetters(20)
		c.fails("redrive -g G --consumer remoting --rate 2 --max-seconds 5", "repeat the command to continue")
		require.InDelta(t, 10, len(c.a.records("%RETRY%G"))+len(c.b.records("%RETRY%G")), 1)

		done := make(chan string)
		go func() {
			out, errs, code := c.run("redrive -g G --consumer remoting --rate 2")
			done <- fmt.Sprint(out, errs, code)
		}()
		time.Sleep(3 * time.Second)
		require.NoError(t, c.a.stop())
		time.Sleep(30 * time.Second)
		require.Len(t, c.b.records("%RETRY%G"), 20, "a Broker that is down delays no other")
		c.restart()
		require.Regexp(t, `(?s)Redrove (\d+) of .*broker-a has 0 new, 20 redriven.*so far\. Waiting for broker-a.*\n0$`, <-done)
		require.Contains(t, c.succeeds("redrive -g G"), "Redrove 0 of 0 ")
		require.Len(t, c.a.records("%RETRY%G"), 20)
	})
}

func TestTheRedriveCommandReportsWhatItHasNotDone(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.fails("redrive -g G", "the group has had no dead letter")
		c.addDeadLetters(3)
		for options, reason := range map[string]string{
			"":                           "broker-b: 3 dead letters of T cannot be redriven: the Broker cannot tell",
			"--dry-run":                  "add --consumer",
			"--key=":                     "--key is empty",
			"-i ID0 ID1":                 "separate several IDs or states by commas",
			"-k k1 -k k2":                "--key can be given only once",
			"-k k1,k2":                   "-k takes one key",
			"-i ID9":                     "no dead letter of G has one of these IDs",
			"--tag a||b":                 "--tag takes one tag",
			"-b 1d -e 2d":                "after the end",
			"--rate 0":                   "above 0",
			"-b 1h -e 2h":                "after the end",
			"-b yesterday":               "an age such as 2h",
			"--state seen":               "is not new, redriven or discarded",
			"--discard --state redriven": "Only new",
		} {
			out, errs, code := c.run("redrive -g G " + options)
			require.NotZero(t, code, options)
			require.Contains(t, out+errs, reason)
		}
		require.Regexp(t, `broker-a +ID1 .* new +T +- +k1\n`, c.succeeds("redrive -g G --consumer grpc --dry-run --list 5 -b 1h -i id1,ID9"))
		c.remains("", "dead-letter %DLQ%G G 3")
		require.Contains(t, c.succeeds("redrive -g G --discard -k k1"), "Discarded 2 of 2 ")
		require.Contains(t, c.succeeds("redrive -g G --discard -k k1 -b 7d"), "Discarded 0 of 0 ")
		c.remains("", "dead-letter %DLQ%G G 2")

		done := make(chan struct{})
		go func() {
			defer close(done)
			c.fails("redrive -g G --consumer grpc --rate 1 --timeout 10s", "broker-b: ")
		}()
		time.Sleep(500 * time.Millisecond)
		require.NoError(t, c.b.stop())
		<-done
		require.Len(t, c.a.records("%RETRY%G_T"), 2)
	})
}
