// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// Flink's exactly-once sink commits at each checkpoint, and marks the commit as the response to a check.
func TestDoctorDoesNotBlameAHealthyFlinkJob(t *testing.T) {
	for _, checkpointInterval := range []time.Duration{10 * time.Second, 3 * time.Minute} {
		withShop(t, nil, func(s *shop) {
			var commits []protocol.EndTransactionHeader
			for range 10 {
				half := s.send("TRAN_MSG=true;PGROUP=shop;CHECK_IMMUNITY_TIME_IN_SECONDS=900;")
				commits = append(commits, protocol.EndTransactionHeader{
					ProducerGroup: "shop", TranStateTableOffset: half.QueueOffset, CommitLogOffset: half.phyOffset,
					CommitOrRollback: protocol.TransactionCommit, FromTransactionCheck: true,
				})
			}
			time.Sleep(checkpointInterval) // virtual time
			s.joinSilentProducer()
			s.join("one", protocol.Clustering, "orders", "*", 0)
			require.NotRegexp(t, "WARNING|CRITICAL|sooner", s.prints("doctor billing", ""), "before the checkpoint")
			for _, commit := range commits {
				s.call(adminclient.Request(protocol.EndTransaction, commit))
			}
			for _, command := range []string{"doctor", "doctor billing", "doctor orders"} {
				require.NotRegexp(t, "WARNING|CRITICAL|sooner|after a check", s.prints(command, ""), command)
			}
		})
	}
}
