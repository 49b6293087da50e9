// SPDX-License-Identifier: Apache-2.0

// sendwait_test.go: sends with WAIT=false, which rocketmq-spring up to 2.2.1 sets by default.

package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// sendsWithoutWait returns each kind of send to T, with WAIT=false.
func sendsWithoutWait() map[string]struct{ fields, body string } {
	with := func(properties, more string) string {
		return sendFields("T", "properties="+props("WAIT=false UNIQ_KEY=U "+properties)+" "+more)
	}
	return map[string]struct{ fields, body string }{
		"single":      {with("", ""), "m"},
		"batch":       {with("", "batch=true"), string(message.AppendBatchItem(nil, 0, []byte("m"), props("WAIT=false")))},
		"delayed":     {with("DELAY=3", ""), "m"},
		"scheduled":   {with("TIMER_DELAY_SEC=60", ""), "m"},
		"transaction": {with("TRAN_MSG=true PGROUP=P", "sysFlag=4"), "m"},
	}
}

func TestASendWithWaitFalseWaitsForItsFsync(t *testing.T) {
	for name, send := range sendsWithoutWait() {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newLoneMaster(t, syncFlushing)
				resume := stallLogFsync(t, p.masterDisk)
				sent := p.begin(protocol.SendMessage, send.fields, send.body)
				require.Empty(t, sent)
				resume()
				require.Equal(t, protocol.Success, (<-sent).Code)
			})
		})
	}
}

func TestASendWithWaitFalseWaitsForTheSlave(t *testing.T) {
	for name, send := range sendsWithoutWait() {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, nil)
				p.gate.close()
				defer p.gate.open()
				require.Equal(t, protocol.FlushSlaveTimeout, (<-p.begin(protocol.SendMessage, send.fields, send.body)).Code)
			})
		})
	}
}

func TestAPartitionedMasterDoesNotAcknowledgeWaitFalse(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		g.partition(g.members[0])
		require.Error(t, g.sendWith(g.members[0], "<lost>", props("WAIT=false")))
	})
}

func TestTooFewReplicasRejectWaitFalseButNotAOneWaySend(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b := newBareBroker(t, func(c *Config) { syncMastering(c); c.EnableSlaveActingMaster, c.SkipPreOnline = true, true })
		fields := sendFields("T", "properties="+props("WAIT=false"))
		require.Equal(t, "in-sync replicas not enough", b.call(protocol.SendMessage, fields, "rejected").Remark)

		oneway := remotingtest.Request(protocol.SendMessage, fields, "one-way")
		oneway.Flag |= protocol.FlagOneway
		go func() { _, _ = b.Handle(t.Context(), b.peer, oneway) }()
		synctest.Wait()
		b.advance(time.Minute)
		require.Equal(t, []string{"one-way"}, bodiesOf(t, b.mustCall(protocol.PullMessage, pullFields("T", 0, ""), "").Body))
	})
}
