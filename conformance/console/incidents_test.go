// SPDX-License-Identifier: Apache-2.0

// Three incidents, each resolved from the overview page using only the keyboard.

package console_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// consume runs a push consumer of the official client on the topic orders. A message that it rejects becomes a dead
// letter.
func (s *site) consume(group string, accepts func(m *primitive.MessageExt) bool) {
	c, err := consumer.NewPushConsumer(consumer.WithNameServer([]string{s.names}), consumer.WithGroupName(group), consumer.WithInstance(group+s.names[len("127.0.0.1"):]))
	require.NoError(s.t, err)
	s.topic(message.RetryTopic(group), 1) // otherwise the client discovers the retry topic only after 30 s
	require.NoError(s.t, c.Subscribe("orders", consumer.MessageSelector{}, func(ctx context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if accepts(all[0]) {
			return consumer.ConsumeSuccess, nil
		}
		next, _ := primitive.GetConcurrentlyCtx(ctx)
		next.DelayLevelWhenNextConsume = -1
		return consumer.ConsumeRetryLater, nil
	}))
	require.NoError(s.t, c.Start())
	s.t.Cleanup(func() { c.Shutdown() })
}

func waitForTheBank(t *testing.T) { <-t.Context().Done() }

func TestIncidentAStuckConsumer(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	b := s.newTab()
	s.topic("orders", 2, "billing")
	for n := range 60 {
		s.order("orders", int32(n%2), 71+n)
	}
	s.consume("billing", func(m *primitive.MessageExt) bool {
		if m.GetKeys() == "order-77" {
			waitForTheBank(t)
		}
		return true
	})
	s.await("", "Nothing is wrong", "billing orders 27 ")
	s.until(func() string { return "the warning" }, func() bool { // after it, the Broker has seen the queue stall
		s.advance(time.Minute)
		return strings.Contains(s.get("").text, "is stalled")
	})
	s.advance(16 * time.Minute) // a consumer may work on a message for 15 minutes
	s.await("", "1 critical problem", "is stalled: a listener has not finished a message", "1 listener thread is in \\S*waitForTheBank")

	b.open("")
	b.choose("billing lag of 27: 1 queue is stalled", `orders broker-a/0 \S+ 3 27 \d+ min stalled`)
	b.screenshot("stuck")
	// For its first 10 s the Go client has one rate sample, divides 0 by 0, and responds with an error.
	b.choose("@billing", "Threads .*waitForTheBank|unsupported value: NaN")
	s.await("consumer"+b.eval("location.search"), `Threads 1 thread is consuming a message and listed first. goroutine [^:]*: \S*waitForTheBank`)
	// b.keys would also type the character
	b.call("Input.dispatchKeyEvent", object{"type": "keyDown", "key": "/", "text": "/"}, nil)
	b.keys("billing" + kb.Enter)
	b.sees("Consumer group")
	b.choose("Next message", `Message order-77 .* In flight: delivered, but its offset is not committed .* "order": 77`)
	b.choose("billing", "Consumer group")
	b.choose("Skip…", "nothing has been changed.*include 26 that consumers have pulled")
	require.EqualValues(t, 3, s.offset("billing", "orders", 0))
	b.choose("Reset billing in orders: 26 redelivered, 1 skipped", "Queues reset: 1 of 1")
	s.await("", "Nothing is wrong", "billing orders 0 ")
	b.choose("Undo", "nothing has been changed")
	b.checkLayout("plan")
	b.checkControls("plan")
	b.choose("27 redelivered, 0 skipped", "broker-a/0 30 3 reset")
	s.await("", "billing orders 27 ")
}

func TestIncidentDeadLettersAfterABugFix(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	b := s.newTab()
	b.script(false)
	s.topic("orders", 1, "mailer")
	var fixed atomic.Bool
	mailed := new(testkit.LogBuffer)
	s.consume("mailer", func(m *primitive.MessageExt) bool {
		if fixed.Load() {
			fmt.Fprintf(mailed, "%s/%s/%d ", m.Topic, m.GetKeys(), m.ReconsumeTimes)
		}
		return fixed.Load()
	})
	var want []string
	for n := range 14 {
		s.order("orders", 0, n)
		want = append(want, fmt.Sprintf("orders/order-%d/0", n))
	}
	s.await("", "14 new dead letters")
	fixed.Store(true)

	b.open("")
	b.choose("mailer 14 new dead letters", "14 new of 14")
	b.fill("Scope", "a") // all that match the filter
	b.choose("Redrive", "orders 14 %RETRY%mailer")
	b.screenshot("redrive")
	require.Empty(t, s.stored("%RETRY%mailer"))
	b.choose("Redrive 14 dead letters to mailer", "Redriven: 14 of 14")
	s.until(mailed.String, func() bool { return s.offset("mailer", "%RETRY%mailer", 0) == 14 })
	require.ElementsMatch(t, want, strings.Fields(mailed.String()))
	require.Len(t, s.stored("orders"), 14, "other groups get nothing")
	b.choose("Back", "0 new of 14")
	s.await("", "Nothing is wrong")
}

func TestIncidentADiskFillsUp(t *testing.T) {
	t.Parallel()
	const diskBytes = 200 << 20
	small := func(disk string) map[string]string {
		target.Mount(t, disk, diskBytes)
		return map[string]string{"storePathCommitLog": filepath.Join(disk, "commitlog"), "mappedFileSizeCommitLog": "8388608"}
	}
	disk := t.TempDir()
	c := target.New(t, target.InProc, target.Options{Broker: small(disk)})
	second, err := c.AddMaster(target.InProc, "broker-b", small(t.TempDir()))
	require.NoError(t, err)
	defer second.Stop()
	s := newSite(t, c.Names.Addr, second.Addr).serve()
	b := s.newTab()
	s.topic("orders", 1)
	s.topic("audit", 1) // each master has a topic of its own
	s.broker = c.Broker.Addr
	s.topic("orders", 1)
	s.topic("invoices", 1)
	s.await("", "Nothing is wrong", "2 of 2")
	other := filepath.Join(disk, "core")
	require.NoError(t, os.WriteFile(other, make([]byte, diskBytes/100*83), 0o600))
	s.await("", `broker-a disk 8\d %`)
	writable := func() (names []string) {
		route, err := s.admin.Route("orders")
		require.NoError(t, err)
		for _, q := range route.QueueDatas {
			if q.Perm&protocol.PermWrite != 0 {
				names = append(names, q.BrokerName)
			}
		}
		return names
	}

	b.open("")
	b.choose("broker-a disk", "Free disk space.* writable")
	b.screenshot("disk")
	b.choose("Disable writes", "Sends to these topics will fail: invoices Consumers are not affected")
	require.Len(t, writable(), 2)
	b.choose("Disable writes to broker-a", "The NameServers are updated")
	require.Equal(t, []string{"broker-b"}, writable())
	require.NoError(t, os.Remove(other))
	s.await("", "^1 critical problem .* broker-a is read-only .* no other Broker accepts sends to invoices")
	b.choose("Back", "Enable writes")
	b.choose("Enable writes", "nothing has been changed")
	b.choose("Enable writes to broker-a", "The NameServers are updated")
	require.Len(t, writable(), 2)
	s.await("", "Nothing is wrong")
}
