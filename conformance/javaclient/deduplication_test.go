// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"maps"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/rmqtest"
)

var withDeduplication = target.Options{Broker: map[string]string{"duplicateWindowSeconds": "600", "duplicateAskTimeoutMs": "10000"}}

var dropNextSendResponse = rmqtest.Fault{On: rmqtest.Sends, Times: 1, Cut: true}

// eachFaulty runs test against rmqtest servers, which have a deduplication window and support fault injection.
func eachFaulty(t *testing.T, with []release, test func(t *testing.T, j *client, srv *rmqtest.Server)) {
	t.Parallel()
	for _, r := range with {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			requireJDK(t)
			srv := rmqtest.Start(t, rmqtest.StoppedClock(), rmqtest.Config("duplicateWindowSeconds", "600"))
			c := &target.Cluster{Kind: target.InProc, Home: t.TempDir(), Names: &target.Server{Addr: srv.NamesrvAddr()}, Broker: &target.Server{Addr: srv.BrokerAddr()}}
			test(t, &client{jvm: shareJVM(t, r), t: t, c: c, topics: map[string]bool{}}, srv)
		})
	}
}

func TestDeduplicationOfRetryAfterDisconnect(t *testing.T) {
	eachFaulty(t, releases, func(t *testing.T, j *client, srv *rmqtest.Server) {
		p, _ := j.startDecider(j.unique("producers"))
		p.call(nil, "setRetryTimesWhenSendFailed", 2)
		for _, way := range []struct {
			mode         string
			count, level int
		}{{"sync", 1, 0}, {"async", 1, 0}, {"batch", 5, 0}, {"transaction", 1, 0}, {"sync", 1, 1}} {
			topic := j.newTopic(4)
			messages := newMessages(topic, 0, way.count)
			messages[0].DelayTimeLevel, messages[0].Properties["first"] = way.level, committed
			srv.Inject(dropNextSendResponse)
			result := p.send(way.mode, messages)[0]
			srv.Advance(time.Duration(way.level) * time.Second)
			j.mustHoldOnce(topic, way.count)
			require.Equal(t, j.stored(topic, 1)[0].QueueID, result.MessageQueue.QueueID, "%+v", way)
		}
		require.Len(t, srv.Messages("RMQ_SYS_TRANS_HALF_TOPIC"), 1)
	})
}

func TestDeduplicationOfAsyncRetryAtAnotherBroker(t *testing.T) {
	eachFaulty(t, releases[1:], func(t *testing.T, j *client, srv *rmqtest.Server) {
		topic, second := j.newTopic(1), *j.c
		var err error
		// A Broker stores a retry again if the first Broker is less durable, and rmqtest does not wait for the fsync.
		keys := maps.Clone(withDeduplication.Broker)
		keys["flushDiskType"] = "ASYNC_FLUSH"
		second.Broker, err = j.c.AddMaster(target.InProc, "broker-b", keys)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, second.Broker.Stop()) })
		require.NoError(t, second.ShareTopic(topic, "", 2))
		srv.Inject(rmqtest.Fault{On: rmqtest.Sends, Cut: true})
		p, sent := j.startProducer(nil), 0
		for ; len(srv.Messages(topic)) < 2; sent++ {
			p.send("async", newMessages(topic, sent, 1))
		}
		there, err := second.ReadQueues(topic, 1)
		require.NoError(t, err)
		require.Len(t, there, sent-2)
	})
}

// The Broker is paused with SIGSTOP until the send times out. The application then resends the same Message object.
func TestDeduplicationOfResendAfterTimeout(t *testing.T) {
	own := func(t *testing.T, kind target.Kind) *target.Cluster { return target.New(t, kind, withDeduplication) }
	run(t, releases, []target.Kind{target.Binary}, own, func(t *testing.T, j *client) {
		topic, p := j.newTopic(4), j.startProducer(nil)
		p.send("sync", newMessages(topic, 0, 1))
		m := j.messageObject(topic)
		p.call(nil, "setSendMsgTimeout", 3000)
		require.NoError(t, syscall.Kill(j.c.Broker.PID(), syscall.SIGSTOP))
		// threads keep running until one of them has handled the signal
		_, err := syscall.Wait4(j.c.Broker.PID(), nil, syscall.WUNTRACED, nil)
		require.NoError(t, err)
		err = p.sendObject(m, 1)
		require.NoError(t, syscall.Kill(j.c.Broker.PID(), syscall.SIGCONT))
		require.Error(t, err)
		p.call(nil, "setSendMsgTimeout", 30_000)
		require.NoError(t, p.sendObject(m, 1))
		j.mustHoldOnce(topic, 2)
	})
}

func TestDeduplicationKeepsIntentionalResends(t *testing.T) {
	eachAlone(t, releases, withDeduplication, func(t *testing.T, j *client) {
		const loop = 2000
		topic := j.newTopic(4)
		looped, shared, handed := j.messageObject(topic), j.messageObject(topic), j.messageObject(topic)
		for range 2 {
			p := j.startProducer(nil)
			p.fetchRoute(topic)
			require.NoError(t, p.sendObject(handed, 1))
			p.call(nil, "shutdown")
		}
		producers := []*object{j.startProducer(nil), j.startProducer(nil)}
		for _, p := range producers {
			p.fetchRoute(topic)
			require.NoError(t, p.sendObject(shared, 1))
		}
		require.NoError(t, producers[1].sendObject(looped, loop))
		stored, err := j.c.Stored(topic)
		require.NoError(t, err)
		require.EqualValues(t, 2+2+loop, stored)
	})
}

func (j *client) messageObject(topic string) *object {
	return j.newObject("org.apache.rocketmq.common.message.Message", fields{"topic": topic, "body": []byte("the same")})
}

// sendObject sends the same Java Message object the given number of times.
func (o *object) sendObject(m *object, times int) error {
	for range times {
		if err := o.try(nil, "send", m.ref()); err != nil {
			return err
		}
	}
	return nil
}
