// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// All times in this file are virtual.

func TestDoctorNamesAGapOnlyInASteadyStream(t *testing.T) {
	for pattern, isGap := range map[string]bool{"xxxxxx........xxxxxxxx": true, "xxxxxxxxxxxxxxxxxxxxxx": false, "x......x......x......x": false} {
		withShop(t, nil, func(s *shop) {
			s.consume("one", "*", "", 0)
			for _, step := range pattern {
				if time.Sleep(5 * time.Second); step == 'x' {
					s.commit("orders", s.send("").QueueOffset+1)
				}
			}
			out := s.prints("doctor", "^Nothing is wrong")
			require.Equal(t, isGap, strings.Contains(out, "orders received no message from"), out)
		})
	}
}

func TestDoctorNamesLateAndMissingReplies(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.consume("one", "*", "", 0)
		request := func(id string, took time.Duration) {
			properties := "CORRELATION_ID=" + id + ";REPLY_TO_CLIENT=shop;TTL=3000;"
			s.commit("orders", s.send(properties).QueueOffset+1)
			if time.Sleep(took); id != "lost" {
				s.sendTo("DefaultCluster"+message.ReplyTopicSuffix, 0, properties)
			}
		}
		request("first", time.Second)
		require.NotContains(t, s.prints("doctor", "Checked"), "after the timeout")
		request("late", 9*time.Second)
		request("lost", 9*time.Second)
		request("last", time.Second)
		s.prints("doctor", "2 requests to orders, sent from .* only after the timeout, or none.*took 9 s")
	})
}

func TestDoctorNamesHalfMessagesBeforeTheirFirstCheck(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.consume("one", "*", "", 0)
		s.send("TRAN_MSG=true;PGROUP=shop;")
		s.prints("doctor billing", "^Nothing is wrong.*orders: receives no messages.*1 half message waits for a commit")
	})
}

func TestDoctorNamesConsumersThatFoundTheirTopicLate(t *testing.T) {
	for wait, isLate := range map[time.Duration]bool{30 * time.Second: true, time.Second: false} {
		withShop(t, nil, func(s *shop) {
			for _, topic := range []string{"refunds", message.RetryTopic("billing")} {
				_, err := s.Route(topic)
				require.Error(t, err)
			}
			s.mqadmin("updateTopic -b " + brokerAddr + " -t refunds -r 1 -w 1")
			s.sendTo("refunds", 0, "")
			time.Sleep(wait)
			s.join("one", protocol.Clustering, "refunds", "*", 0)
			s.commit("refunds", 1)
			out := s.prints("doctor", "^Nothing is wrong.*while it had no route")
			require.Equal(t, isLate, regexp.MustCompile("billing: .*started before refunds existed.*when 1 message had waited").MatchString(out), out)
		})
	}
}

func TestEndedProblemsAreObservedForTenMinutes(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		for range 12 {
			_, err := s.Route("refunds")
			require.Error(t, err)
			s.callAs(s.client, protocol.PullMessage, pullWithoutSubscription, "")
			time.Sleep(time.Second)
		}
		s.mqadmin("updateTopic -b " + brokerAddr + " -t refunds")
		for range 2 {
			s.leave(s.join("one", protocol.Clustering, "orders", "*", 0))
		}
		time.Sleep(90 * time.Second)
		s.prints("doctor", "billing: .* requests were rejected.*2 consumers left soon.*refunds: clients used the topic")
		time.Sleep(9 * time.Minute)
		require.NotRegexp(t, "rejected|left soon|no route", s.prints("doctor", "^Nothing is wrong"))
	})
}

func TestDoctorNamesARecentRestart(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.stopLast()
		time.Sleep(5 * time.Second)
		s.startBroker("a", "10.0.0.1")
		s.status = map[string]string{"commitLogMinOffset": "1", "bootTimestamp": fmt.Sprint(time.Now().Add(-time.Hour).UnixMilli())}
		require.Regexp(t, "a: registered again at.*NameServer ns:9876: started later", s.notes())
		delete(s.status, "bootTimestamp")
		require.Contains(t, s.notes(), "a: has restarted")
		time.Sleep(10 * time.Minute)
		require.Empty(t, s.notes())
	})
}

const pullWithoutSubscription = "consumerGroup=billing topic=orders queueId=0 maxMsgNums=32 sysFlag=0 subVersion=0 commitOffset=0 suspendTimeoutMillis=0 queueOffset=0"

func TestAConsumerWithoutHeartbeatIsNotCalledDisconnected(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.commit("orders", 0)
		id := s.send("").id
		for range 4 {
			time.Sleep(20 * time.Second)
			s.callAs(s.client, protocol.PullMessage, pullWithoutSubscription, "")
		}
		out := s.prints("doctor billing -i "+id, "CRITICAL  billing: lag of 1: a consumer is connected and pulls, but a has no heartbeat.*heartbeatBrokerInterval")
		require.NotContains(t, strings.ToLower(out), "no consumer is connected")
	})
}

func TestAMemberWithoutTopicsHasAnotherSubscription(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.consume("one", "*", "", 0)
		s.commit("orders", s.send("").QueueOffset)
		s.join("two", protocol.Clustering, message.RetryTopic("billing"), "*")
		out := s.prints("doctor billing", "inconsistent subscriptions.*two to %RETRY%billing.*Its lag is unknown")
		require.NotRegexp(t, "more consumers than|recent message|has not read from a queue", out)
	})
}

func TestDoctorNamesSettingsWithoutEffect(t *testing.T) {
	produces := func(s *shop, group string) {
		s.callAs(s.client, protocol.HeartBeat, "", `{"clientID":"app","producerDataSet":[{"groupName":"`+group+`"}]}`)
	}
	withShop(t, func(cfg *broker.Config) { cfg.MessageIndexEnable = false }, func(s *shop) {
		s.prints("doctor", "^Nothing is wrong")
		s.prints("doctor billing", "billing: has no consumer. The group has no offsets")
		produces(s, "shop")
		produces(s, "_INNER_TRACE_PRODUCER-shop")
		s.prints("doctor", "RMQ_SYS_TRACE_TOPIC does not exist")
		s.prints("doctor orders", "receives no messages.*Producers of shop are connected")
		s.mqadmin("updateBrokerConfig -k traceOn -v false -b " + brokerAddr)
		s.send("KEYS=k;")
		time.Sleep(time.Minute)
		s.prints("doctor", "traceOn=false")
		s.consume("one", "*", "", 0)
		s.prints("doctor", "do not find its messages.*messageIndexEnable")
	})
}

func (s *shop) notes() string {
	var lines i18n.List
	for _, line := range doctor.Look(s.Admin, nil).Review(s.Admin, "").Remarks {
		lines = append(lines, line)
	}
	return i18n.English.Text(lines)
}
