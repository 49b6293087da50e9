// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// Minimal permissions are enough for real clients: a consumer needs only Sub, not Get, to find its start offset.
func TestClientsWithKeys(t *testing.T) {
	c := target.New(t, target.Binary, withACL)
	byRoot := func(code int32, fields, body string) {
		resp := step{"root", code, fields, body, ""}.request(t, c)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	}
	byRoot(protocol.UpdateAndCreateTopic, createT, "")
	byRoot(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	for name, entries := range map[string][2]string{"the-shop": {"Topic:T", "Pub"}, "the-till": {"Topic:T", "Sub"}} {
		byRoot(protocol.AuthCreateUser, "username="+name, `{"password":"`+name+`-pw"}`)
		byRoot(protocol.AuthCreateAcl, "subject=User:"+name, entry(entries[0], entries[1], "Allow"))
	}
	byRoot(protocol.AuthCreateAcl, "subject=User:the-till", entry("Group:G", "Sub", "Allow"))
	sendAndConsume(t, c)
}

func TestClientsWithAccountsOf4x(t *testing.T) {
	c := target.New(t, target.Binary, target.Options{PlainACL: plainACL})
	runAdmin(t, c, "updateTopic -c DefaultCluster -t T -r 1 -w 1")
	sendAndConsume(t, c)
}

// sendAndConsume uses the Go client, which leaves the security token out of its signature.
func sendAndConsume(t *testing.T, c *target.Cluster) {
	require.NoError(t, c.WaitRoute("T"))
	keys := func(name string) primitive.Credentials {
		return primitive.Credentials{AccessKey: name, SecretKey: name + "-pw", SecurityToken: "token"}
	}

	got := make(chan string, 10)
	till, err := mq.NewPushConsumer(consumer.WithNameServer([]string{c.Names.Addr}), consumer.WithGroupName("G"), consumer.WithCredentials(keys("the-till")),
		consumer.WithInstance(t.Name()), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	require.NoError(t, err)
	require.NoError(t, till.Subscribe("T", consumer.MessageSelector{}, func(_ context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range all {
			got <- string(m.Body)
		}
		return consumer.ConsumeSuccess, nil
	}))
	require.NoError(t, till.Start())
	t.Cleanup(func() { _ = till.Shutdown() })
	send := func(name string) error {
		p, err := mq.NewProducer(producer.WithNameServer([]string{c.Names.Addr}), producer.WithGroupName(name), producer.WithCredentials(keys(name)),
			// otherwise all clients in a process share the first one's credentials
			producer.WithRetry(0), producer.WithInstanceName(t.Name()+name))
		require.NoError(t, err)
		require.NoError(t, p.Start())
		defer func() { _ = p.Shutdown() }()
		_, err = p.SendSync(t.Context(), primitive.NewMessage("T", []byte("from "+name)))
		return err
	}
	require.Error(t, send("the-till"))
	require.NoError(t, send("the-shop"))
	select {
	case body := <-got:
		require.Equal(t, "from the-shop", body)
	case <-time.After(target.WaitTimeout):
		t.Fatal("timed out waiting for the message")
	}
}
