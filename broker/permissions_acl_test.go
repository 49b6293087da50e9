// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const innerKeys = `{"accessKey":"inner","secretKey":"secret-of-inner"}`

// owner is a user with all permissions on the topic and the group of the same name.
type owner struct {
	*testConn
	b    *securedBroker
	name string
}

func (b *securedBroker) owner(name string) *owner {
	b.byRoot(protocol.AuthCreateUser, "username="+name, `{"password":"pw"}`)
	for _, kind := range []string{"Topic:", "Group:"} {
		b.byRoot(protocol.AuthCreateAcl, "subject=User:"+name, `{"policies":[{"entries":[{"resource":"`+kind+name+`","actions":["All"],"decision":"Allow"}]}]}`)
	}
	return &owner{dial(b.t, b.liveBroker, "10911"), b, name}
}

func (o *owner) signs(code int32, fields, body string) *protocol.Command {
	req := remotingtest.Request(code, fields, body)
	remoting.Credentials{AccessKey: o.name, SecretKey: "pw"}.Sign(req)
	o.WriteFrame(req)
	return o.readResponse()
}

func (o *owner) stores(properties, body string) *message.Message {
	resp := o.signs(protocol.SendMessage, sendFields(o.name, "properties="+props(properties)), body)
	require.Equal(o.t, protocol.Success, resp.Code, resp.Remark)
	id, _ := resp.Field("msgId")
	_, phyOffset, _ := message.ParseOffsetMsgID(id)
	m, err := o.b.store.Message(phyOffset)
	require.NoError(o.t, err)
	return m
}

func TestKeyQueryReturnsNoMessagesOfOtherTopics(t *testing.T) {
	b := newSecuredBroker(t, nil)
	one, other := b.owner("Aa"), b.owner("BB") // these names have the same hash
	one.stores("KEYS=k", "own")
	other.stores("KEYS=k", "foreign")
	resp := one.signs(protocol.QueryMessage, "topic=Aa key=k maxNum=10 beginTimestamp=0 endTimestamp=9223372036854775807", "")
	require.Equal(t, []string{"own"}, bodiesOf(t, resp.Body))
}

func TestARecordInsideABodyIsNoMessage(t *testing.T) {
	b := newSecuredBroker(t, nil)
	o := b.owner("T")
	first := o.stores("K=v", "first")
	rec, err := b.store.Record(first.PhyOffset)
	require.NoError(t, err)
	inBody := first.PhyOffset + int64(len(rec)+strings.Index(string(rec), "first"))
	message.PatchRecord(rec, 0, inBody, first.StoreTimestampMs)
	o.stores("K=v", string(rec))
	for _, code := range []int32{protocol.ViewMessageByID, protocol.ConsumerSendMsgBack} {
		require.Equal(t, protocol.Success, o.signs(code, fmt.Sprint("group=T delayLevel=-1 offset=", first.PhyOffset), "").Code)
		require.Contains(t, o.signs(code, fmt.Sprint("group=T delayLevel=-1 offset=", inBody), "").Remark, noRecord)
	}
}

func TestCheckBacksNeedPubPermission(t *testing.T) {
	b := newSecuredBroker(t, nil)
	producer, other := b.owner("T"), b.owner("U")
	open := producer.stores("TRAN_MSG=true PGROUP=P UNIQ_KEY=id", "m")
	checkBacks := func(o *owner) []*protocol.Command {
		const beat = `{"clientID":"c","producerDataSet":[{"groupName":"P"}]}`
		require.Equal(t, protocol.Success, o.signs(protocol.HeartBeat, "", beat).Code)
		b.newCheckSender().Send(t.Context(), open, 1)
		o.signs(protocol.HeartBeat, "", beat) // this response arrives after the check-back
		return o.pushed
	}
	if len(checkBacks(other)) > 0 {
		t.Error("a user without permission on the topic got the half message")
	}
	checked := checkBacks(producer)
	require.NotEmpty(t, checked)

	topic, _ := checked[0].Field("topic") // the Java 5.x client echoes this topic
	commit := endFields(half{"m", open.QueueOffset, open.PhyOffset}, protocol.TransactionCommit, "fromTransactionCheck=true msgId="+open.UniqKey()+" topic="+topic)
	resp := producer.signs(protocol.EndTransaction, commit, "")
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	require.Len(t, b.records("T"), 1)
	b.requireRejected(other.signs(protocol.EndTransaction, commit+" topic=U", ""), "Topic:T")
}

// IP whitelists and request whitelists also decide which producers get check-backs, not only an account's permissions.
func TestCheckBacksGoToClientsThatMayEndTheTransaction(t *testing.T) {
	const (
		reader = "accounts:\n- accessKey: the-reader\n  secretKey: reader-secret\n"
		users  = "authenticationEnabled=true authorizationEnabled=true "
	)
	for _, c := range []struct {
		file, keys, name string
		asked            bool
	}{
		{reader, "aclEnable=true", "the-reader", false},
		{reader + "  whiteRemoteAddress: 10.0.0.*", "aclEnable=true", "the-reader", true},
		{reader + "globalWhiteRemoteAddresses: [10.0.0.1]", "aclEnable=true", "the-reader", true},
		{reader + "globalWhiteRemoteAddresses: [10.0.0.1]", "aclEnable=true", "", true},
		{"", users + "authenticationWhitelist=34", "", false},
		{"", users + "authenticationWhitelist=34 authorizationWhitelist=37", "", false},
		{"", users + "authenticationWhitelist=34,37 authorizationWhitelist=37", "", true},
		{"", users + "authenticationDryRun=true", "", true},
		{"", "authenticationEnabled=true authenticationWhitelist=34", "", false},
		{"", "authenticationEnabled=true authenticationWhitelist=34,37", "", true},
	} {
		b := brokerWithFile(t, c.file, append(strings.Fields(c.keys), "innerClientAuthenticationCredentials="+innerKeys)...)
		sent := b.as("inner", "secret-of-inner", protocol.SendMessage, sendFields("T", "properties="+props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id")), "m")
		id, _ := sent.Field("msgId")
		_, phyOffset, _ := message.ParseOffsetMsgID(id)
		open, err := b.store.Message(phyOffset)
		require.NoError(t, err)

		peer, beat := &fakePeer{id: 1}, remotingtest.Request(protocol.HeartBeat, "", `{"clientID":"c","producerDataSet":[{"groupName":"P"}]}`)
		if c.name != "" {
			remoting.Credentials{AccessKey: c.name, SecretKey: "reader-secret"}.Sign(beat)
		}
		resp, err := b.Handle(t.Context(), peer, beat)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		b.newCheckSender().Send(t.Context(), open, 1)
		checked := len(peer.sent) > 0
		commit := endFields(half{"m", open.QueueOffset, open.PhyOffset}, protocol.TransactionCommit, "fromTransactionCheck=true msgId="+open.UniqKey())
		ended := b.as(c.name, "reader-secret", protocol.EndTransaction, commit, "").Code == protocol.Success
		if checked != c.asked || ended != c.asked {
			t.Errorf("%+v: checked back %t, ended %t", c, checked, ended)
		}
	}
}

func TestScheduledMessageIsRecalledOnlyFromItsTopic(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTimerFixture(t, func(c *Config) {
			c.AuthenticationEnabled, c.AuthorizationEnabled, c.AuthenticationWhitelist, c.AuthorizationWhitelist = true, true, "10", "10"
		})
		for _, body := range []string{"a", "b", "c", "d", "last"} {
			f.sent(body, f.at(5_000))
		}
		for key, topic := range map[string]string{"id-a": "T", "T+id-b": "T", "id-c": "U", "T+id-d": "U"} {
			require.Zero(t, f.w.call(protocol.SendMessage, sendFields(topic, "properties="+props(f.at(5_000)+" TIMER_DEL_UNIQKEY="+key)), "x").Code)
		}
		f.sent("later", f.at(60_000))
		testkit.Eventually(t, func() bool {
			waiting, _ := f.b.timer.Waiting((timerStartMs + 60_000) / 1000 * 1000)
			return waiting == 1
		}, "all messages are in the timer wheel")
		testkit.Eventually(t, func() bool {
			f.clock.Advance(time.Second)
			return strings.Contains(fmt.Sprint(f.bodies()), "later")
		}, "all are due")
		require.Equal(t, []string{"c", "d", "last", "later"}, f.bodies())
	})
}

func TestClientsOfAProxyAreRateLimited(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for rule, closed := range map[string]bool{"user:shop": true, "address:10.1.2.3": true, "topic:T": false} {
			w := newTenant(t, func(c *Config) {
				c.SendLimits, c.AuthenticationEnabled, c.UnlimitedAddresses = rule+"=1B", closed, "127.0.0.1"
				c.InitAuthenticationUser, c.InnerClientCredentials = `{"username":"shop","password":"pw"}`, innerKeys
			})
			req := w.b.auth.Guard.Sign(auth.As(t.Context(), "shop"), remotingtest.Request(protocol.SendMessage, sendFields("T", ""), hundredBytes), "10.1.2.3:7")
			w.WriteFrame(req)
			require.Equal(t, protocol.Success, w.readResponse().Code)
			w.WriteFrame(req)
			w.requireRejected(rule)
		}
	})
}

func TestBrokerWithoutAuthenticationHidesInternalPasswords(t *testing.T) {
	b := newSecuredBroker(t, func(c *Config) {
		c.AuthenticationEnabled, c.AuthorizationEnabled, c.InnerClientCredentials = false, false, innerKeys
	})
	require.Zero(t, b.as("", "", protocol.AuthCreateUser, "username=guest", `{"password":"pw","userType":"Super"}`).Code)
	for _, code := range []int32{protocol.AuthListUser, protocol.AuthGetUser} {
		require.NotContains(t, string(b.as("guest", "pw", code, "username=inner", "").Body), "secret-of-inner")
		require.Contains(t, string(b.as("inner", "secret-of-inner", code, "username=inner", "").Body), "secret-of-inner")
	}
}

func TestPlainACLDryRunAllowsNoPrivilegeEscalation(t *testing.T) {
	home := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(home, "acl.yml"), []byte("accounts: [{accessKey: operator, secretKey: of-operator, admin: true}]"), 0o600))
	b := &securedBroker{t: t, liveBroker: newBroker(t, vfs.OS, clockwork.NewRealClock(), func(c *Config) {
		c.ACLEnable, c.AuthenticationDryRun, c.RocketmqHome, c.ACLPlainFile = true, true, home, "acl.yml"
		c.StorePathRootDir, c.StorePathCommitLog = filepath.Join(home, "store"), filepath.Join(home, "store", "commitlog")
	})}
	for _, code := range []int32{protocol.UpdateAndCreateAclConfig, protocol.AuthCreateUser} {
		const fields, body = "accessKey=new-admin secretKey=12345678 admin=true username=new-admin", `{"password":"pw","userType":"Super"}`
		require.NotZero(t, b.as("", "", code, fields, body).Code)
		require.Zero(t, b.as("operator", "of-operator", code, fields, body).Code)
	}
	for _, code := range []int32{protocol.UpdateAndCreateAclConfig, protocol.DeleteAclConfig} {
		require.Contains(t, b.as("", "", code, "accessKey=operator secretKey=12345678", "").Remark, "only an admin")
	}
}
