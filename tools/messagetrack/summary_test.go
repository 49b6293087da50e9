// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func TestAKeyTakesOneLineForEachMessageAndGroupInTheOrderOfArrival(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.mqadmin("updateSubGroup -b " + brokerAddr + " -g stock")
		require.NoError(t, s.Commit(brokerAddr, "stock", "orders", 0, 0))
		var all []sent
		const half = "TRAN_MSG=true;PGROUP=shop;"
		for _, properties := range []string{
			"TAGS=created;" + half, "TAGS=refund;" + half, "TAGS=remind;DELAY=2;", "TAGS=paid;", "TAGS=close;DELAY=18;", "TAGS=shipped;",
		} {
			all = append(all, s.send("KEYS=4711;"+properties))
			time.Sleep(time.Second)
		}
		s.call(adminclient.Request(protocol.EndTransaction, protocol.EndTransactionHeader{
			ProducerGroup: "shop", CommitLogOffset: all[0].phyOffset, CommitOrRollback: protocol.TransactionCommit, MsgID: all[0].id,
		}))
		time.Sleep(time.Minute) // the first and third message reach their topic last, and the checks store the second one again
		s.join("one", protocol.Clustering, "orders", "*", 0)
		s.commit("orders", 4)

		short, exitCode := s.mqadmin("doctor -k 4711 --strict")
		require.Zero(t, exitCode)
		table, rest, _ := strings.Cut(short, "\n\n")
		lines := strings.Split(table, "\n")
		want := []string{
			"created +stock: Not consumed", "created +billing: Consumed", "refund +Not delivered yet: its transaction is not committed",
			"remind +stock: Not consumed", "remind +billing: Consumed", "paid +stock: Not consumed: next in the queue", "paid +billing: Consumed",
			`close +Not delivered yet.*\(due 2000-`, "shipped +stock: Not consumed", "shipped +billing: Consumed",
		}
		require.Len(t, lines, len(want), short)
		for i, line := range lines {
			require.Regexp(t, `^2000-\S+ \S+  01\w+  orders  `+want[i], line)
		}
		require.Equal(t, 1, strings.Count(rest, "stock: lag of 4"), "a finding is named once")

		long, _ := s.mqadmin("doctor -k 4711 --details")
		require.Regexp(t, "(?s)stored as a half message.*No consumer is connected", long)
		t.Logf("%d words, and %d with --details:\n%s", len(strings.Fields(short)), len(strings.Fields(long)), short)

		out, _ := s.mqadmin("doctor -k 4711 -o json")
		var result struct {
			Messages []struct {
				MsgID    string
				Events   []any
				Outcomes []struct{ Evidence []string }
			}
		}
		require.NoError(t, json.Unmarshal([]byte(out), &result), out)
		require.Len(t, result.Messages, len(all))
		for i, m := range result.Messages {
			require.Equal(t, all[i].id, m.MsgID)
			require.NotEmpty(t, m.Events)
			require.NotEmpty(t, m.Outcomes[0].Evidence)
		}
	})
}

func TestChecksThatReachNoProducerAreCounted(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.TransactionCheckInterval = 10_000 }, func(s *shop) {
		open := s.send("TRAN_MSG=true;PGROUP=shop;")
		time.Sleep(55 * time.Second)
		s.expect(open.id, "transaction-pending", "transaction check 5", "attempted 5 checks")
		time.Sleep(2 * time.Minute)
		s.prints("doctor -i "+open.id, `transaction check 15 \(later checks have a backoff.*checks it with a backoff`)
	})
}
