// SPDX-License-Identifier: Apache-2.0

// records_test.go: what a Broker records, as mqadmin doctor prints it.

package messagetrack_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/tools/adminclient"
)

// prints runs a command and checks its output. It adds --details to doctor.
func (s *shop) prints(line, pattern string) string {
	s.t.Helper()
	if strings.HasPrefix(line, "doctor") {
		line += " --details"
	}
	out, _ := s.mqadmin(line)
	require.Regexp(s.t, "(?s)"+pattern, out, line)
	return out
}

func (s *shop) callAs(client *remoting.Client, code int32, fields, body string) *protocol.Command {
	s.t.Helper()
	resp, err := client.Call(s.Ctx, brokerAddr, remotingtest.Request(code, fields, body))
	require.NoError(s.t, err)
	return resp
}

func (s *shop) pullAs(client *remoting.Client, offset int) {
	s.t.Helper()
	s.callAs(client, protocol.PullMessage, fmt.Sprint("consumerGroup=billing topic=orders queueId=0 maxMsgNums=32 sysFlag=4 subscription=* subVersion=0 ",
		"commitOffset=0 suspendTimeoutMillis=0 queueOffset=", offset), "")
}

func TestDoctorNamesRedeliveriesAndTheirCause(t *testing.T) {
	for cause, repeat := range map[string]func(s *shop, first *remoting.Client){
		"disconnected before it had committed.*Client: one": func(s *shop, first *remoting.Client) {
			s.leave(first)
			time.Sleep(5 * time.Minute) // virtual time
			s.pullAs(s.join("two", protocol.Clustering, "orders", "*", 0), 2)
		},
		"disconnected before.*Client: one": func(s *shop, first *remoting.Client) {
			s.leave(first)
			second := s.join("two", protocol.Clustering, "orders", "*", 0)
			time.Sleep(61 * time.Second) // it waits for the queue lock
			s.pullAs(second, 2)
		},
		"shut down before.*awaitTerminationMillisWhenShutdown": func(s *shop, first *remoting.Client) {
			s.callAs(first, protocol.UnregisterClient, "clientID=one consumerGroup=billing", "")
			s.pullAs(s.join("two", protocol.Clustering, "orders", "*", 0), 2)
		},
		"below the group's committed offset.*Client: two": func(s *shop, first *remoting.Client) {
			s.callAs(first, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset=5", "")
			s.callAs(first, protocol.UnregisterClient, "clientID=one consumerGroup=billing", "")
			s.pullAs(s.join("two", protocol.Clustering, "orders", "*", 0), 2)
		},
		"the rebalance moved": func(s *shop, _ *remoting.Client) { s.pullAs(s.join("two", protocol.Clustering, "orders", "*"), 2) },
		"the rebalance moved.*Client: one": func(s *shop, first *remoting.Client) {
			s.callAs(first, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset=5", "")
			s.pullAs(first, 2) // the retry of a pull from before its heartbeat
		},
		"no member had joined or left": func(s *shop, first *remoting.Client) {
			time.Sleep(61 * time.Second)
			s.pullAs(first, 2)
		},
		"committed a lower offset": func(s *shop, first *remoting.Client) {
			for _, offset := range []string{"5", "2"} {
				s.callAs(first, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset="+offset, "")
			}
			s.pullAs(first, 2)
		},
		"admin request reset": func(s *shop, first *remoting.Client) {
			s.callAs(s.client, protocol.InvokeBrokerToResetOffset, "group=billing topic=orders queueId=0 timestamp=0 isForce=true offset=2", "")
			s.pullAs(first, 5)
			s.pullAs(first, 2)
		},
	} {
		withShop(t, nil, func(s *shop) {
			for range 5 {
				s.send("")
			}
			first := s.join("one", protocol.Clustering, "orders", "*", 0)
			s.pullAs(first, 0)
			repeat(s, first)
			out := s.prints("doctor billing", "billing: 3 messages of orders were delivered again.*"+cause)
			require.Equal(t, 1, strings.Count(out, "were delivered again"), out)
			s.prints("doctor", "were delivered again")
		})
	}
}

// joinSilentProducer connects a producer of the group shop that responds to no transaction check.
func (s *shop) joinSilentProducer() {
	s.callAs(s.connect(remoting.NewMux(zerolog.Nop())), protocol.HeartBeat, "", `{"clientID":"p","producerDataSet":[{"groupName":"shop"}]}`)
}

func TestDoctorReportsContradictingTransactionOutcomes(t *testing.T) {
	const commit, rollback = protocol.TransactionCommit, protocol.TransactionRollback
	for want, c := range map[string]struct {
		first, second int32
		checkFirst    bool
	}{
		"Observations:.*1 transaction was committed and delivered although a check got a rollback": {rollback, commit, true},
		"CRITICAL +orders: 1 message was delivered although the producer rolled":                   {commit, rollback, true},
		"CRITICAL +orders: 1 commit had no effect":                                                 {rollback, commit, false},
	} {
		withShop(t, nil, func(s *shop) {
			half := s.send("TRAN_MSG=true;PGROUP=shop;")
			h := protocol.EndTransactionHeader{ProducerGroup: "shop", TranStateTableOffset: half.QueueOffset, CommitLogOffset: half.phyOffset}
			h.CommitOrRollback, h.FromTransactionCheck = c.first, c.checkFirst
			s.call(adminclient.Request(protocol.EndTransaction, h))
			h.CommitOrRollback, h.FromTransactionCheck = c.second, !c.checkFirst
			if _, err := s.CallBroker(brokerAddr, adminclient.Request(protocol.EndTransaction, h)); c.checkFirst {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "its producer has rolled it back")
			}
			s.join("one", protocol.Clustering, "orders", "*", 0)
			require.NotContains(t, s.prints("doctor billing", want+".*"+half.id), "rolled back after a check")
		})
	}
}

func TestDoctorSaysHowTransactionsEnd(t *testing.T) {
	const unknown, silent = 0, -1
	for want, c := range map[string]struct{ local, check, commits int32 }{
		"WARNING  orders: .*shop answers transaction checks with UNKNOWN.*checks answered with UNKNOWN.*correct only while": {unknown, unknown, 0},
		"WARNING  orders: .*shop does not answer transaction checks":                                                        {unknown, silent, 0},
		"Observations:.*5 rolled back after the local transaction or an unconfirmed send.*Check what":                       {protocol.TransactionRollback, silent, 0},
		"Observations:.*5 rolled back after a check":                                                                        {unknown, protocol.TransactionRollback, 0},
		"Observations:.*only after a check.*5 committed after a check":                                                      {unknown, protocol.TransactionCommit, 0},
		"Notes:.*4 committed after the local transaction, 1 rolled back":                                                    {protocol.TransactionRollback, silent, 4},
	} {
		withShop(t, nil, func(s *shop) {
			var producer *remoting.Client
			end := func(outcome int32, fromCheck bool, queueOffset, phyOffset int64) {
				_, _ = producer.Call(s.Ctx, brokerAddr, adminclient.Request(protocol.EndTransaction, protocol.EndTransactionHeader{
					ProducerGroup: "shop", TranStateTableOffset: queueOffset, CommitLogOffset: phyOffset, CommitOrRollback: outcome, FromTransactionCheck: fromCheck,
				}))
			}
			mux := remoting.NewMux(zerolog.Nop())
			remoting.Handle(mux, protocol.CheckTransactionState, remoting.NewLane("all", 100, false), func(_ context.Context, _ *remoting.Call, h *protocol.CheckTransactionStateHeader) (*protocol.Empty, error) {
				if c.check != silent {
					end(c.check, true, h.TranStateTableOffset, h.CommitLogOffset)
				}
				return nil, nil
			})
			producer = s.connect(mux)
			s.callAs(producer, protocol.HeartBeat, "", `{"clientID":"p","producerDataSet":[{"groupName":"shop"}]}`)
			for i := range int32(5) {
				half, outcome := s.send("TRAN_MSG=true;PGROUP=shop;"), c.local
				if i < c.commits {
					outcome = protocol.TransactionCommit
				}
				end(outcome, false, half.QueueOffset, half.phyOffset)
			}
			time.Sleep(100 * time.Second) // virtual time
			s.join("one", protocol.Clustering, "orders", "*", 0)
			require.NotContains(t, s.prints("doctor billing", want), "were not delivered (rolled-back)")
		})
	}
}

func TestDoctorNamesDelaysThatDoNotTakeEffect(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.TimerWheelEnable = true }, func(s *shop) {
		s.join("one", protocol.Clustering, "orders", "*", 0)
		s.send("DELAY=18;")
		s.send("TIMER_DELAY_SEC=0;")
		s.send("TIMER_DELAY_SEC=60;")
		require.NotContains(t, s.prints("doctor billing", ""), "requested delay")
		for _, properties := range []string{"DELAY=30;", "DELAY=3;TIMER_DELAY_SEC=5;", "TIMER_DELAY_SEC=60;TIMER_OUT_MS=1;",
			fmt.Sprintf("TIMER_DELIVER_MS=%d;", time.Now().Unix()+60), fmt.Sprintf("TIMER_DELIVER_MS=%d;", time.Now().UnixMilli()-1000)} {
			s.send(properties)
		}
		_, err := s.Store(brokerAddr, protocol.SendHeader{Topic: "orders", Batch: true}, message.AppendBatchItem(nil, 0, []byte("m"), "DELAY\x013\x02"))
		require.NoError(t, err)
		s.prints("doctor billing", "Observations:.*TIMER_OUT_MS.*in a batch.*above the last one.*is in seconds.*only the level.*Notes:.*had passed")
	})
}

func TestDoctorSaysThatRejectedOneWaySendsAreLost(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		req := remotingtest.Request(protocol.SendMessage, "producerGroup=shop topic=orders defaultTopic=T defaultTopicQueueNums=1 queueId=0 sysFlag=0 bornTimestamp=1 flag=0", strings.Repeat("x", 2000))
		require.NoError(t, s.client.Oneway(s.Ctx, brokerAddr, req))
		synctest.Wait()
		s.prints("doctor", "orders: sends fail.*sends one-way, so it sees no error")
	})
}

func TestAChangeWarnsAboutAReplicaGroupThatIsDown(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.startBroker("b", "10.0.0.2")
		s.stopLast()
		for _, line := range []string{"updateSubGroup -g stock", "updateTopic -t refunds", "updateTopicPerm -t orders -p 6", "updateBrokerConfig -k traceOn -v true",
			"setConsumeMode -t orders -g billing -m POP", "cleanUnusedTopic", "updateStaticTopic -t fixed -qn 2", "setCommitLogReadAheadMode -m 1"} {
			out, exitCode := s.mqadmin("--strict " + line + " -c DefaultCluster")
			require.Contains(t, out, "b is down, so it is skipped", line)
			require.Zero(t, exitCode, out)
		}
		s.prints("createUser -u shop -p secret-of-shop -c DefaultCluster", "b is down, so it is skipped")
	})
}

func TestDoctorNamesTheReasonOfAnACLRejection(t *testing.T) {
	withShop(t, func(cfg *broker.Config) {
		cfg.AuthenticationEnabled, cfg.AuthorizationEnabled, cfg.InitAuthenticationUser = true, true, `{"username":"root","password":"secret-of-root"}`
	}, func(s *shop) {
		s.env = map[string]string{"ROCKETMQ_ACCESS_KEY": "root", "ROCKETMQ_SECRET_KEY": "secret-of-root"}
		for _, line := range []string{"updateTopic -t orders", "updateTopic -t refunds", "createUser -u shop -p secret-of-shop", "createUser -u gone -p secret-of-gone",
			"updateUser -u gone -s disable", "createAcl -s User:shop -r Topic:orders,Group:stock -a Sub -d Allow",
			"createAcl -s User:shop -r Group:office -a Sub -d Allow -i 192.0.2.1", "createAcl -s User:shop -r Group:banned -a Sub -d Deny"} {
			s.prints(line+" -b "+brokerAddr, "success")
		}
		for _, c := range []struct{ user, password, group, want string }{
			{"shop", "secret-of-shop", "stock", "stock: .*denies the user shop Sub on Topic:refunds, because no policy.*createAcl -s User:shop -r Topic:refunds -a Sub.*getAcl -s User:shop"},
			{"shop", "secret-of-shop", "mail", "mail: .*Sub on Group:mail, because no policy"},
			{"shop", "secret-of-shop", "x|reboot", `createAcl -s User:shop -r 'Group:x\|reboot' -a Sub`},
			{"shop", "secret-of-shop", "office", "Group:office from the client's source IP"},
			{"shop", "secret-of-shop", "banned", "Group:banned, because an entry has the decision Deny"},
			{"shop", "guessed", "unseen", "signature does not match the secret key of the user shop"},
			{"gone", "secret-of-gone", "unseen", "the user gone is disabled.*updateUser -u gone -s enable"},
			{"secret-of-shop", "shop", "unseen", "no user has the client's access key"},
			{"", "", "unseen", "sends no credentials"},
		} {
			time.Sleep(61 * time.Second) // virtual time
			topics := `{"topic":"orders"}`
			if c.group == "stock" {
				topics += `,{"topic":"refunds"}`
			}
			for range 3 {
				req := remotingtest.Request(protocol.HeartBeat, "", `{"clientID":"c","consumerDataSet":[{"groupName":"`+c.group+`","subscriptionDataSet":[`+topics+`]}]}`)
				if c.user != "" {
					remoting.Credentials{AccessKey: c.user, SecretKey: c.password}.Sign(req)
				}
				_, err := s.client.Call(s.Ctx, brokerAddr, req)
				require.NoError(t, err)
				time.Sleep(time.Second)
			}
			s.prints("doctor "+c.group, c.want)
			require.NotRegexp(t, "secret-of|unseen", s.prints("doctor orders", c.want))
		}
	})
}

func TestDoctorNamesAConsumerThatLeftBeforeItHadAnOffset(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.callAs(s.join("one", protocol.Clustering, "orders", "*"), protocol.UnregisterClient, "clientID=one consumerGroup=billing", "")
		s.prints("doctor billing", "^No findings.*billing: has no consumer. The consumer one shut down.*probably fails to start")
	})
}
