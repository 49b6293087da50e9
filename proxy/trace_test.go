// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// traceCluster is a Broker with the topic orders, and a Proxy in each mode.
type traceCluster struct {
	*rmqtest.Server
	t              *testing.T
	local, cluster string
	stop           func() // stops the Proxies
}

func startTraced(t *testing.T, options ...rmqtest.Option) *traceCluster {
	c := &traceCluster{Server: startServers(t, append([]rmqtest.Option{rmqtest.Config("traceTopicEnable", "true")}, options...)...), t: t}
	c.CreateTopic("orders", 1)
	cfg, keys := proxy.DefaultConfig(), testparts.Of(c.Server).Broker.Config()
	cfg.EnableTopicMessageTypeCheck = false
	deps := proxy.Deps{Brokers: localBroker(c.Server)}
	if keys.TraceTopicEnable {
		deps.Traces = proxy.TraceSettings{Topic: keys.MsgTraceTopicName, Region: keys.RegionID}
	}
	var stopLocal, stopCluster func()
	c.local, stopLocal = runProxy(t, c.Server, deps, cfg)
	c.cluster, stopCluster = serveUntil(t, c.Server, clusterOf(c.Server), cfg)
	c.stop = func() {
		stopLocal()
		stopCluster()
	}
	return c
}

func throughEachProxy(t *testing.T, test func(t *testing.T, c *traceCluster, r *rawClient), options ...rmqtest.Option) {
	for _, mode := range []string{"local", "cluster"} {
		t.Run(mode, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := startTraced(t, options...)
				test(t, c, dial(t, map[string]string{"local": c.local, "cluster": c.cluster}[mode], "client"))
			})
		})
	}
}

func (c *traceCluster) admin(req *protocol.Command) {
	resp, err := testparts.Of(c.Server).Broker.Handle(c.t.Context(), nil, req)
	require.NoError(c.t, err)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
}

// records waits for the Proxies' next batches, and returns the fields of all records by their type.
func (c *traceCluster) records() map[string][][]string {
	time.Sleep(3 * time.Second) // virtual time
	synctest.Wait()
	return c.storedRecords()
}

func (c *traceCluster) storedRecords() map[string][][]string {
	all := map[string][][]string{}
	for _, m := range c.Messages(testparts.Of(c.Server).Broker.Config().MsgTraceTopicName) {
		for record := range strings.SplitSeq(strings.TrimSuffix(string(m.Body), "\x02"), "\x02") {
			fields := strings.Split(record, "\x01")
			all[fields[0]] = append(all[fields[0]], fields)
		}
	}
	return all
}

func (r *rawClient) postpone(group string, m *v2.Message, d time.Duration) {
	resp, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{
		Topic: m.Topic, Group: resource(group), MessageId: m.SystemProperties.MessageId,
		ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(d),
	})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	m.SystemProperties.ReceiptHandle = &resp.ReceiptHandle
}

func TestSendDeliveryAndAckAreTraced(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		req := oneMessage("orders", "a book")
		req.Messages[0].SystemProperties.Tag, req.Messages[0].SystemProperties.Keys = new("paid"), []string{"k1", "k2"}
		_, err := r.SendMessage(r.ctx(), req)
		require.NoError(t, err)
		r.acknowledge("orders", "billing", r.receive("orders", "billing")[0])
		c.stop() // which stores the last batches
		got := c.storedRecords()
		require.Len(t, got, 3)
		pub, before, after := got["Pub"][0], got["SubBefore"][0], got["SubAfter"][0]
		require.Equal(t, []string{"Pub", pub[1], "DefaultRegion", "orders", "orders", "01A", "paid", "k1 k2",
			c.BrokerAddr(), "6", pub[10], "0", pub[12], "true"}, pub)
		require.Equal(t, []string{"SubBefore", before[1], "DefaultRegion", "billing", before[4], "01A", "0", "k1 k2"}, before)
		require.Equal(t, []string{"SubAfter", before[4], "01A", after[3], "true", "null", "0", after[7], "billing"}, after)
		_, _, err = message.ParseOffsetMsgID(pub[12])
		require.NoError(t, err)
	}, rmqtest.Config("msgTraceTopicName", "audit"))
}

func TestAnAckAtAnotherProxyCompletesItsDelivery(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startTraced(t, rmqtest.StoppedClock())
		first, second := dial(t, c.local, "client"), dial(t, c.cluster, "client")
		first.send("orders", "a book")
		m := first.take("orders", "billing")[0]
		advance(c.Server, 2*time.Second)
		first.postpone("billing", m, time.Minute) // a simple consumer needs more time
		advance(c.Server, 3*time.Second)
		second.acknowledge("orders", "billing", m)
		got := c.records()
		require.Len(t, got["SubAfter"], 1)
		require.Equal(t, []string{got["SubBefore"][0][4], "01A", "5000", "true"}, got["SubAfter"][0][1:5])
	})
}

func TestFailuresAndDeadLettersAreTraced(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		group, create := protocol.NewGroupConfig("billing"), protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
		group.RetryMaxTimes = 0
		create.Body, _ = fastjson.Marshal(group)
		c.admin(create)
		r.send("orders", "a book")
		r.postpone("billing", r.receive("orders", "billing")[0], time.Second)
		for len(c.Messages("%DLQ%billing")) == 0 {
			advance(c.Server, 2*time.Second)
			require.Empty(t, r.receive("orders", "billing"))
		}
		forwarded := r.receive("orders", "shipping")[0].SystemProperties
		resp, err := r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("orders"), Group: resource("shipping"), MessageId: forwarded.MessageId, ReceiptHandle: forwarded.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		var outcomes []string
		for _, f := range c.records()["SubAfter"] {
			kind, _, _ := strings.Cut(f[1], "-")
			outcomes = append(outcomes, fmt.Sprint(f[8], " ", kind, " ", f[4]))
		}
		require.ElementsMatch(t, []string{"billing P false", "billing DLQ false", "shipping P false"}, outcomes)
	})
}

func TestTransactionsAndBatchesAreTraced(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		half := oneMessage("orders", "a book")
		half.Messages[0].SystemProperties.MessageType = v2.MessageType_TRANSACTION
		sent, err := r.SendMessage(r.ctx(), half)
		require.NoError(t, err)
		_, err = r.EndTransaction(r.ctx(), &v2.EndTransactionRequest{
			Topic: resource("orders"), TransactionId: sent.Entries[0].TransactionId, Resolution: v2.TransactionResolution_ROLLBACK,
		})
		require.NoError(t, err)
		batch := oneMessage("orders", "a pen")
		batch.Messages = append(batch.Messages, oneMessage("orders", "ink").Messages...)
		batch.Messages[0].SystemProperties.MessageId, batch.Messages[1].SystemProperties.MessageId = "01B", "01C"
		_, err = r.SendMessage(r.ctx(), batch)
		require.NoError(t, err)
		got, offsetIDs := c.records(), map[string]bool{}
		var sends []string
		for _, f := range got["Pub"] {
			sends, offsetIDs[f[12]] = append(sends, f[5]+" "+f[11]), true
		}
		require.Equal(t, []string{"01A 1", "01B 0", "01C 0"}, sends)
		require.Len(t, offsetIDs, 3)
		require.Equal(t, []string{"01A", "ROLLBACK_MESSAGE", "false"}, got["EndTransaction"][0][10:])
	})
}

func TestARecallIsTraced(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		later := oneMessage("orders", "a reminder")
		later.Messages[0].SystemProperties.DeliveryTimestamp = timestamppb.New(testparts.Of(c.Server).Clock.Now().Add(time.Hour))
		sent, err := r.SendMessage(r.ctx(), later)
		require.NoError(t, err)
		recalled, err := r.RecallMessage(r.ctx(), &v2.RecallMessageRequest{Topic: resource("orders"), RecallHandle: sent.Entries[0].RecallHandle})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, recalled.Status.Code, recalled.Status.Message)
		got := c.records()
		require.Equal(t, "3", got["Pub"][0][11])
		require.Equal(t, []string{"orders", "01A", "true"}, got["Recall"][0][4:])
	}, rmqtest.Config("recallMessageEnable", "true"))
}

func TestNothingIsTracedWithoutConsent(t *testing.T) {
	traffic := func(t *testing.T, c *traceCluster, r *rawClient) {
		r.send("orders", "a book")
		r.acknowledge("orders", "billing", r.receive("orders", "billing")[0])
		require.Empty(t, c.records())
	}
	t.Run("traceOn", func(t *testing.T) { throughEachProxy(t, traffic, rmqtest.Config("traceOn", "false")) })
	t.Run("a trace topic without the key", func(t *testing.T) {
		throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
			c.CreateTopic("audit", 1)
			traffic(t, c, r)
		}, rmqtest.Config("traceTopicEnable", "false"), rmqtest.Config("msgTraceTopicName", "audit"))
	})
	t.Run("message.trace", func(t *testing.T) {
		throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
			c.admin(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
				Topic: "orders", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG", Attributes: "+message.trace=false",
			}))
			traffic(t, c, r)
			send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{Topic: "orders"})
			send.Body = []byte("from a remoting client")
			resp, err := testparts.Of(c.Server).Broker.Handle(t.Context(), nil, send)
			require.NoError(t, err)
			on, _ := resp.Field(protocol.ExtTraceOn)
			require.Equal(t, "false", on)
		})
	})
}

func TestAClientCannotForgeRecordsWithSeparators(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		r.send("orders", "a book")
		m := r.receive("orders", "billing")[0]
		m.SystemProperties.MessageId = "x\x02Pub\x01" + strings.Repeat("é", 40_000)
		r.acknowledge("orders", "billing", m)
		got := c.records()
		require.Len(t, got["Pub"], 1)
		require.Len(t, got["SubAfter"][0], 9)
	})
}

// withACL has the users shop, who may send and consume in the namespace prod, and reader, who may only consume.
func withACL(t *testing.T, options ...rmqtest.Option) *rmqtest.Server {
	srv := startServers(t, append(options, rmqtest.Config("authenticationEnabled", "true"), rmqtest.Config("authorizationEnabled", "true"),
		rmqtest.Config("initAuthenticationUser", `{"username":"root","password":"pw"}`))...)
	declare(t, srv, "prod")
	srv.CreateUser("shop", "pw", "Pub Namespace:prod", "Sub Namespace:prod")
	srv.CreateUser("reader", "pw", "Sub Namespace:prod")
	return srv
}

func TestClientsNeedNoPermissionForTraces(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := withACL(t, rmqtest.Config("traceTopicEnable", "true"))
		brokers := newCluster(func() []string { return []string{srv.NamesrvAddr()} }, testparts.Of(srv).Log)
		accounts, err := brokers.Secure(&proxy.AccessConfig{
			AuthenticationEnabled: true, AuthorizationEnabled: true, InnerClientCredentials: `{"accessKey":"root","secretKey":"pw"}`,
		}, nil)
		require.NoError(t, err)
		go func() { _ = accounts.Run(t.Context()) }()
		<-accounts.Asked()
		for _, deps := range []proxy.Deps{
			{Brokers: brokers, Guard: accounts.Guard},
			{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard, Traces: proxy.TraceSettings{Topic: message.TraceTopic}},
		} {
			endpoint, _ := runProxy(t, srv, deps, proxy.DefaultConfig())
			r := namespaced{"prod", true}.dial(t, endpoint, "client")
			for user, want := range map[string]v2.Code{"shop": v2.Code_OK, "reader": v2.Code_UNAUTHORIZED} {
				sent, err := r.SendMessage(signedBy(r.ctx(), user, "pw"), oneMessage("orders", "a book"))
				require.NoError(t, err)
				require.Equal(t, want, sent.Status.Code, sent.Status.Message)
			}
		}
		sends := (&traceCluster{Server: srv, t: t}).records()["Pub"]
		require.Len(t, sends, 2)
		require.Equal(t, []string{"prod%orders", "prod%orders"}, []string{sends[0][4], sends[1][4]})
	})
}

func TestEachBroadcastClientHasItsOwnTrace(t *testing.T) {
	throughEachProxy(t, func(t *testing.T, c *traceCluster, r *rawClient) {
		setMode(t, c.Server, "broadcast")
		other := dial(t, r.conn.Target(), "other")
		r.listen("orders", "billing")
		other.listen("orders", "billing")
		r.send("orders", "a book")
		r.acknowledge("orders", "billing", r.receive("orders", "billing")[0])
		other.postpone("billing", other.receive("orders", "billing")[0], time.Minute)
		got, results := c.records(), map[string]string{}
		for _, f := range got["SubAfter"] {
			results[f[1]] = f[4]
		}
		require.Len(t, got["SubBefore"], 2)
		require.ElementsMatch(t, []string{"true", "false"}, []string{results[got["SubBefore"][0][4]], results[got["SubBefore"][1][4]]})
		require.Len(t, c.Messages(message.TraceTopic), 2, "one for each client")
	})
}
