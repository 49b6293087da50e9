// SPDX-License-Identifier: Apache-2.0

// Lists that merge several queues by time: search, live tail and dead letters.

package console_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/rmqtest"
	"rocketd/rmqtest/grpctest"
	"rocketd/tools/adminclient"
)

// orderKeys follows a list to its end and returns its keys.
func (a response) orderKeys() (keys []string) {
	for {
		if keys = append(keys, regexp.MustCompile(`order-\d+`).FindAllString(a.text, -1)...); !strings.Contains(a.text, "Continue") {
			return keys
		}
		a = a.follow("Continue")
	}
}

// nextMillisecond waits until the next message gets a later store time.
func nextMillisecond() { time.Sleep(2 * time.Millisecond) }

func TestListsAreOrderedByTimeAcrossBrokers(t *testing.T) {
	t.Parallel()
	a, second := twoMasters(t)
	b := a.newBrowser()
	b.broker = second.Addr
	a.topic("orders", 2, "billing")
	b.topic("orders", 2, "billing")
	var want []string
	for n := range 130 {
		s := []*site{a, b, b}[n%3]
		s.deadLetter("billing", s.order("orders", int32(n%2), n))
		want = append(want, fmt.Sprint("order-", n))
		nextMillisecond()
	}
	require.Equal(t, want, a.await("dead?group=billing", "130 new of 130", `\{"order":0,`).orderKeys())
	filtered := a.get("dead?group=billing&text=:12").says(200)
	require.Equal(t, append(want[12:13:13], want[120:]...), filtered.orderKeys())
	require.NotContains(t, filtered.text, "all 130 new", "that scope would ignore the filter")
	require.Equal(t, 12, strings.Count(filtered.follow("Export CSV").raw, "\n"))
	require.Equal(t, []string{"order-7"}, a.get("dead?group=billing&key=order-7").orderKeys())
	require.Empty(t, a.get("dead?group=billing&to=2001-01-01T00:00").says(200).orderKeys())

	slices.Reverse(want)
	require.Equal(t, want, a.get("messages?topic=orders&tag=paid").orderKeys())
	require.Equal(t, want[:20], a.get("tail?topic=orders").orderKeys())
	require.Equal(t, want[:100], a.get("tail?topic=orders").follow("Show the newest").orderKeys())
	require.Equal(t, []string{"order-3"}, a.get("tail?topic=orders&text=:3,").orderKeys())
	require.Zero(t, a.offset("billing", "orders", 0))
	require.Zero(t, a.offset("TOOLS_CONSUMER", "orders", 0))
	require.Contains(t, a.get("messages").raw, `<datalist id="suggest-topic"><option value="orders">`)
}

func TestATestMessageJoinsTheQueueOfItsMessageGroup(t *testing.T) {
	t.Parallel()
	for name, orderConf := range map[string]string{"all queues": "", "orderConf": "broker-a:1"} {
		t.Run(name, func(t *testing.T) { testQueueOfMessageGroup(t, orderConf) })
	}
}

func testQueueOfMessageGroup(t *testing.T, orderConf string) {
	s := inProcess(t, rmqtest.Config("orderMessageEnable", "true"))
	s.mustAdmin("updateTopic -t orders -a +message.type=FIFO")
	if orderConf != "" {
		s.must(s.admin.CallNameServer(adminclient.Request(protocol.PutKVConfig,
			protocol.PutKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: "orders", Value: orderConf})))
	}
	producer, err := mq.NewProducer(&mq.Config{Endpoint: grpctest.Serve(t, s.servers), Credentials: &credentials.SessionCredentials{}}, mq.WithTopics("orders"))
	require.NoError(t, err)
	require.NoError(t, producer.Start())
	defer producer.GracefulStop()
	s.await("send?topic=orders", "FIFO")
	s.post("plan", "change=send&topic=orders&body=x").says(400, "needs a message group")
	for _, group := range []string{"alice", "bob", "carol"} {
		m := &mq.Message{Topic: "orders", Body: []byte("first of " + group)}
		m.SetMessageGroup(group)
		s.must(producer.Send(t.Context(), m))
		queue := regexp.MustCompile(`broker-a/\d`).FindString(s.get("tail?topic=orders&text=" + group).text)
		s.post("plan", "change=send&topic=orders&body=x&messageGroup="+group).confirm().follow("Show the message").says(200, "^Message \\S+ orders, "+queue+" at", "__SHARDINGKEY "+group)
	}
}
