// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

func init() { rlog.SetLogLevel("fatal") }

type byTag struct{}

func (byTag) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	if m.GetTags() == "commit" {
		return primitive.CommitMessageState
	}
	return primitive.RollbackMessageState
}

func (b byTag) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	return b.ExecuteLocalTransaction(&m.Message)
}

// sendKinds sends every kind of message with the official client and returns how many of them consumers will receive.
func sendKinds(t *testing.T, c *target.Cluster, topic string) int64 {
	options := func(group string) []producer.Option {
		return []producer.Option{
			producer.WithNameServer([]string{c.Names.Addr}), producer.WithGroupName(group), producer.WithInstanceName(c.Names.Addr + group),
			producer.WithSendMsgTimeout(target.WaitTimeout),
		}
	}
	p, err := rocketmq.NewProducer(options("plain")...)
	require.NoError(t, err)
	tp, err := rocketmq.NewTransactionProducer(byTag{}, options("transactions")...)
	require.NoError(t, err)
	require.NoError(t, p.Start())
	require.NoError(t, tp.Start())
	t.Cleanup(func() { p.Shutdown(); tp.Shutdown() })
	var binary []byte
	for b := range 256 {
		binary = append(binary, byte(b))
	}
	of := func(tag string, times int) *primitive.Message {
		m := primitive.NewMessage(topic, bytes.Repeat(binary, times)).WithTag(tag).WithKeys([]string{"a", "b"})
		m.Flag = 7
		m.WithProperty("city", "杭州")
		return m
	}
	timed := of("timed", 1)
	timed.WithProperty(message.PropTimerDelaySec, "1")
	for _, batch := range [][]*primitive.Message{
		{of("plain", 1)}, {of("compressed", 100)}, {of("ordered", 1).WithShardingKey("k")}, {of("delayed", 1).WithDelayTimeLevel(1)}, {timed},
		{of("batch", 1), of("batch", 2)},
	} {
		_, err := p.SendSync(context.Background(), batch...)
		require.NoError(t, err)
	}
	for _, tag := range []string{"rollback", "commit"} {
		_, err := tp.SendMessageInTransaction(context.Background(), of(tag, 1))
		require.NoError(t, err)
	}
	return 8
}

// A rocketd cluster and a Java cluster replicate to each other (active-active). Each ends up with the other's messages,
// even when the routes are killed.
func TestWithJava(t *testing.T) {
	t.Parallel()
	small := target.Options{Broker: map[string]string{"maxMessageSize": "65536"}}
	for _, kind := range []target.Kind{target.Java, target.Java4} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			const topic = "orders"
			java, rocketd, m, s := target.New(t, kind, small), target.New(t, target.Binary, target.Options{}), newMachine(t), newSender(t)
			require.NoError(t, rocketd.CreateTopic(topic, 1))
			there := m.route("hz-to-sh", rocketd, java, "topics=*", "refused=skip", "fromBrokers=broker-a="+lossy(t, rocketd.Broker.Addr))
			require.NoError(t, java.WaitRoute(topic))
			require.NoError(t, s.send(java.Broker.Addr, topic, 0, false, []byte("before the route")))
			require.NoError(t, java.WaitStored(topic, 1))
			back := m.route("sh-to-hz", java, rocketd, "topics=*", "fromBrokers=broker-a="+lossy(t, java.Broker.Addr))
			// exceeds the Java Broker's maxMessageSize
			require.NoError(t, s.send(rocketd.Broker.Addr, topic, 0, false, make([]byte, 70_000)))
			count := 1 + sendKinds(t, rocketd, topic) + sendKinds(t, java, topic)
			both := []*target.Cluster{rocketd, java}
			for _, c := range both {
				require.NoError(t, c.WaitStored(topic, count))
			}
			for i := range 600 {
				require.NoError(t, s.send(both[i%2].Broker.Addr, topic, 0, false, fmt.Appendf(nil, "%1000d", i)))
				if i == 200 {
					there.Kill()
					back.Kill()
				}
			}
			m.spawn("rocketd route -c hz-to-sh.conf")
			m.spawn("rocketd route -c sh-to-hz.conf")
			count += 600
			var originals, copies [2][]string
			for i, c := range both {
				require.NoError(t, c.WaitStored(topic, count))
				originals[i], copies[i] = contents(t, c, topic)
			}
			require.Equal(t, originals[0][1:], copies[1])
			require.Equal(t, originals[1][1:], copies[0])
			require.True(t, slices.ContainsFunc(copies[1], func(c string) bool { return strings.HasPrefix(c, "compressed 1 ") }))

			for i, name := range []string{"hz-to-sh", "sh-to-hz"} {
				// the first message of each cluster is not replicated
				for c, offset := range map[*target.Cluster]int64{both[i]: count, both[1-i]: 1} {
					m.do("mqadmin updateSubGroup -g " + name + " -n " + c.Names.Addr + " -b " + c.Broker.Addr)
					_, err := c.Request(remotingtest.Request(protocol.UpdateConsumerOffset, fmt.Sprintf("consumerGroup=%s topic=orders queueId=0 commitOffset=%d", name, offset), ""))
					require.NoError(t, err)
				}
				m.do("rocketd route switch -c " + name + ".conf -g " + name)
				offset, err := both[1-i].Committed(name, topic, 0)
				require.NoError(t, err)
				require.Equal(t, count, offset)
				require.Equal(t, 2, strings.Count(m.do("rocketd route status -c "+name+".conf"), "\n"), "topics=* must not match system topics")
			}
		})
	}
}

// contents returns the consumer-visible fields of each message, split into local and replicated messages.
func contents(t *testing.T, c *target.Cluster, topic string) (originals, copies []string) {
	records, err := c.Read(topic)
	require.NoError(t, err)
	for _, r := range records {
		props, id := message.ParseProperties(r.Properties), r.UniqKey()
		if id == "" {
			id = r.MsgID
		}
		text := fmt.Sprintf("%s %d %d %s %s %s %s %x", r.Tags(), r.SysFlag&message.FlagCompressed, r.Flag, id, r.Keys(), props["city"], props[primitive.PropertyShardingKey], r.Body)
		if props["ROUTE_FROM"] == "" {
			originals = append(originals, text)
			continue
		}
		copies = append(copies, text)
		require.Equal(t, fmt.Sprint(r.BornTimestampMs), props[message.PropBornTimestamp], "otherwise the message counts as resent by an admin tool")
		require.NotRegexp(t, "DELAY|TIMER_|TRAN_MSG", r.Properties)
	}
	return originals, copies
}
