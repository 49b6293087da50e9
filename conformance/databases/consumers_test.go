// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Tests with consumers that use the official clients and run as separate processes, so that they can be killed.

package databases

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/once"
)

var killRounds = flag.Int("kills", 5, "how often the consumers are killed")

func TestMain(m *testing.M) {
	rlog.SetLogLevel("fatal")
	if len(os.Args) == 5 && os.Args[1] == "consume" {
		fmt.Println(consume(os.Args[2], os.Args[3], os.Args[4]))
		return
	}
	m.Run()
}

// consume adds the number in each message to the account until standard input is closed. It prints "done" or "skipped"
// for each message.
func consume(namesrv, driver, source string) error {
	db, err := sql.Open(driver, source)
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(2)
	table := once.New(db, dialects[driver])
	c, err := mq.NewPushConsumer(consumer.WithNameServer([]string{namesrv}), consumer.WithGroupName("billing"),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	if err != nil {
		return err
	}
	listener := func(ctx context.Context, one ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		msg := one[0]
		cents, _ := strconv.Atoi(string(msg.Body))
		done, err := table.Do(ctx, "billing", once.Sent(msg.MsgId, msg.Body, msg.Topic, msg.GetTags(), msg.GetKeys()), add(cents))
		if err != nil {
			fmt.Println(err)
			return consumer.ConsumeRetryLater, err
		}
		fmt.Println(map[bool]string{true: "done", false: "skipped"}[done])
		return consumer.ConsumeSuccess, nil
	}
	err = errors.Join(c.Subscribe("payments", consumer.MessageSelector{}, listener), c.Subscribe("fees", consumer.MessageSelector{}, listener))
	if err == nil {
		err = c.Start()
	}
	if err == nil {
		_, err = io.ReadAll(os.Stdin)
	}
	return err
}

// shop is a cluster with the topics payments and fees, and the database of their consumers.
type shop struct {
	*database
	t         *testing.T
	cluster   *target.Cluster
	output    testkit.LogBuffer // combined output of all consumers
	paidCents int
}

const queues = 4

func newShop(t *testing.T, d *database) *shop {
	s := &shop{database: d, t: t, cluster: target.New(t, target.Binary, target.Options{})}
	require.NoError(t, s.cluster.CreateTopic("payments", queues))
	require.NoError(t, s.cluster.CreateTopic("fees", 1))
	return s
}

func (s *shop) startProducer() mq.Producer {
	p, err := mq.NewProducer(producer.WithNameServer([]string{s.cluster.Names.Addr}), producer.WithSendMsgTimeout(target.WaitTimeout),
		producer.WithInstanceName(fmt.Sprint(s.t.Name(), s.paidCents)))
	require.NoError(s.t, err)
	require.NoError(s.t, p.Start())
	return p
}

// pay sends each payment several times, like a producer that retries after a lost response.
func (s *shop) pay(count, times int) {
	p := s.startProducer()
	defer p.Shutdown()
	for cents := 1; cents <= count; cents++ {
		payment := primitive.NewMessage("payments", []byte(strconv.Itoa(cents)))
		if cents%2 == 0 {
			payment.WithTag("已付").WithKeys([]string{"order", "customer"})
		}
		for range times {
			_, err := p.SendSync(s.t.Context(), payment)
			require.NoError(s.t, err)
		}
		s.paidCents += cents
	}
}

func (s *shop) start(cmd *exec.Cmd) (kill func()) {
	cmd.Stdout, cmd.Stderr = &s.output, &s.output
	_, err := cmd.StdinPipe() // the pipe closes when the test process exits, which ends the consumer
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	kill = func() {
		cmd.Process.Kill()
		cmd.Wait()
	}
	s.t.Cleanup(kill)
	return kill
}

func (s *shop) startGoConsumer() (kill func()) {
	return s.start(exec.Command("/proc/self/exe", "consume", s.cluster.Names.Addr, s.server.driver, s.source))
}

func (s *shop) printed(line string) int { return strings.Count(s.output.String(), line+"\n") }

func (s *shop) waitFor(what string, holds func() bool) {
	for began := time.Now(); !holds(); time.Sleep(2 * time.Millisecond) {
		if time.Since(began) > target.WaitTimeout {
			s.t.Fatalf("timed out waiting for %s; the consumers printed:\n%s", what, s.output.String())
		}
	}
}

func (s *shop) allCommitted() bool {
	for queue := range int32(queues) {
		_, end, err := s.cluster.Range("payments", queue)
		require.NoError(s.t, err)
		if committed, _ := s.cluster.Committed("billing", "payments", queue); committed < end {
			return false
		}
	}
	return true
}

func consumersAndBrokerDie(t *testing.T, d *database) {
	const payments = 60
	s, random := newShop(t, d), rand.New(rand.NewPCG(1, 1))
	for round := range *killRounds {
		s.pay(payments, 2)
		until := s.printed("done") + 1 + random.IntN(payments/2)
		killOne, killOther := s.startGoConsumer(), s.startGoConsumer()
		s.waitFor("some work", func() bool { return s.printed("done") >= until })
		killOne()
		if round%2 == 1 {
			require.NoError(t, s.cluster.Broker.Kill())
			require.NoError(t, s.cluster.Broker.Start())
			require.NoError(t, s.cluster.WaitRoute("payments"))
		}
		killOther()
	}
	s.startGoConsumer()
	s.waitFor("all payments", func() bool { return s.cents(t) >= s.paidCents })
	require.Eventually(t, s.allCommitted, target.WaitTimeout, 200*time.Millisecond)
	require.Equal(t, s.paidCents, s.cents(t))
	t.Logf("%d payments, %d deliveries skipped", *killRounds*payments, s.printed("skipped"))
}

// Changing the tag, keys or topic of a message object makes it a different message, even with the same id and body.
// Every message is sent twice.
func oneIDStandsForSeveralMessages(t *testing.T, d *database) {
	s := newShop(t, d)
	p := s.startProducer()
	defer p.Shutdown()
	send := func(cents ...*primitive.Message) {
		for range 2 {
			_, err := p.SendSync(t.Context(), cents...)
			require.NoError(t, err)
		}
		s.paidCents += len(cents)
	}
	newCent := func() *primitive.Message {
		msg := primitive.NewMessage("payments", []byte("1"))
		msg.WithProperty(primitive.PropertyUniqueClientMessageIdKeyIndex, fmt.Sprintf("%s%016X", primitive.CreateUniqID(), rand.Uint64()))
		return msg
	}
	cent := newCent()
	send(cent)
	send(cent.WithTag("tip"))
	send(cent.WithKeys([]string{"another customer"}))
	cent.Topic = "fees"
	send(cent)
	send(newCent(), newCent()) // a batch with one unique id per message, as the manual recommends

	s.startGoConsumer()
	s.waitFor("all messages", func() bool { return s.printed("done")+s.printed("skipped") >= 2*s.paidCents })
	require.Equal(t, s.paidCents, s.cents(t))
}

// The manual's Java code skips the messages that a Go consumer has processed, and processes the rest once.
func javaSharesTheTable(t *testing.T, d *database) {
	java := javaOfTheManual(t, d.server)
	s := newShop(t, d)
	s.pay(50, 1)
	kill := s.startGoConsumer()
	s.waitFor("Go's work", func() bool { return s.printed("done") == 50 })
	kill()
	s.pay(20, 2)
	s.start(java(s, "concurrently"))
	s.waitFor("Java's work", func() bool { return s.printed("committed") >= 50+2*20 })
	require.Equal(t, s.paidCents, s.cents(t))
}
