// SPDX-License-Identifier: Apache-2.0

package clientrelay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

const firstQueue = "consumerGroup=G topic=T queueId=0 "

func onewayCommit(fields string) *protocol.Command {
	req := remotingtest.Request(protocol.UpdateConsumerOffset, fields, "")
	req.Flag |= protocol.FlagOneway
	return req
}

func TestRequestsWaitOnlyForTheCommitsOfTheirQueue(t *testing.T) {
	const stall = 10 * time.Second
	unlock := remotingtest.Request(protocol.UnlockBatchMQ, "", `{"consumerGroup":"G","mqSet":[{"topic":"T","brokerName":"a","queueId":0}]}`)
	for name, c := range map[string]struct {
		stalled string
		next    *protocol.Command
		waits   time.Duration
	}{
		"commit":                    {"bname=a", onewayCommit(firstQueue + "bname=a"), stall},
		"another Broker":            {"bname=b", onewayCommit(firstQueue + "bname=a"), 0},
		"unlock":                    {"bname=a", unlock, stall},
		"unlock of an older client": {"", unlock, stall},
		"query":                     {"", remotingtest.Request(protocol.QueryConsumerOffset, firstQueue, ""), maxOrderWait},
		"unregistration":            {"", remotingtest.Request(protocol.UnregisterClient, "consumerGroup=G", ""), maxOrderWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := (&Relay{Clock: clockwork.NewRealClock()}).NewSession(nil), time.Now()
			first, next := s.Enqueue(onewayCommit(firstQueue+c.stalled)), s.Enqueue(c.next)
			require.True(t, first.Await(t.Context()), name)
			time.AfterFunc(stall, first.Done)
			require.True(t, next.Await(t.Context()), name)
			require.Equal(t, c.waits, time.Since(began), name)
			first.Done()
			next.Done()
			require.Empty(t, s.lastOneway, name)
		})
	}
}

func TestARejectedCommitDoesNotBlockItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := (&Relay{Clock: clockwork.NewRealClock()}).NewSession(nil), time.Now()
		s.Enqueue(onewayCommit(firstQueue))
		require.True(t, s.Enqueue(onewayCommit(firstQueue)).Await(t.Context()))
		require.Equal(t, startTimeout, time.Since(began))
	})
}
