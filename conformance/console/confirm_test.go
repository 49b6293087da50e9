// SPDX-License-Identifier: Apache-2.0

// Changes the cluster between the preview and the confirmation of every kind of change, in Chromium.

package console_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
	"rocketd/tools/console"
)

// confirmation is the case of one kind of change. The cluster has the topic orders, of which the group billing has not
// consumed 3 messages.
type confirmation struct {
	// arrange returns the form without its field "change", and the function that makes its preview out of date.
	arrange func(s *site) (form string, meanwhile func())
	again   string // the pattern of the page that the confirmation then shows
	result  string // the pattern of the result if that page is a new preview
}

const outdated = "The state has changed since the preview, so nothing was changed.*"

// elsewhere returns a function that makes a change in another console.
func (s *site) elsewhere(form string) func() {
	return func() { s.newBrowser().serve().post("plan", form).confirm().says(200, "Executed at") }
}

// changedBy returns the arrange function of a case that needs only mqadmin. ADDR in the form stands for the Broker's address.
func changedBy(form, meanwhile string, before ...string) func(*site) (string, func()) {
	return func(s *site) (string, func()) {
		for _, line := range before {
			s.mustAdmin(line)
		}
		return strings.ReplaceAll(form, "ADDR", s.broker), func() { s.mustAdmin(meanwhile) }
	}
}

// withDeadLetters previews a change of two dead letters, of which another console then changes one.
func withDeadLetters(meanwhile string) func(*site) (string, func()) {
	return func(s *site) (string, func()) {
		for _, m := range s.stored("orders")[:2] {
			s.deadLetter("billing", m.MsgID)
		}
		return "group=billing&which=filter", s.elsewhere("group=billing&pick=0/0/broker-a&change=" + meanwhile)
	}
}

func decidedMeanwhile(decision string) func(*site) (string, func()) {
	return func(s *site) (string, func()) {
		form := "broker=broker-a&id=" + s.sendWith(message.TranPrepared, "orders", 0, "half", "TRAN_MSG", "true", "PGROUP", "shop")
		s.until(func() string { return "a transaction check" }, func() bool {
			s.advance(10 * time.Second)
			return strings.Contains(s.get("message?"+form).text, "Commit…")
		})
		return form, s.elsewhere(form + "&change=" + decision)
	}
}

const (
	createApp = "createUser -u app -p password-1"
	allowApp  = "createAcl -s User:app -r Topic:orders -a Pub -d Allow"
	denyApp   = "updateAcl -s User:app -r Topic:orders -a Sub -d Deny"
)

var confirmations = map[string]confirmation{
	"topic": {changedBy("name=orders&broker=broker-a&keep=7d", "updateTopic -t orders -r 8 -w 8"), outdated + "reserve.time: – → 168", applied},
	"group": {changedBy("name=billing&broker=broker-a&retries=2", "updateSubGroup -g billing -r 5"), outdated + "Max retries: 5 → 2", applied},
	"config": {
		changedBy("addr=ADDR&key=maxMessageSize&value=9999", "updateBrokerConfig -k maxMessageSize -v 5555"), outdated + "5555 → 9999", applied,
	},
	"writing": {changedBy("broker=broker-a", "updateTopic -t audit"), outdated + "will fail: audit, orders", "NameServers are updated"},
	"user": {
		changedBy("name=app&password=password-2", "deleteUser -u app", createApp), outdated + "app does not exist", "",
	},
	"deleteUser": {changedBy("name=app", allowApp, createApp), outdated + "ACL entries 1", applied},
	"acl": {
		changedBy("name=app&resources=Topic:orders&action=Pub&decision=Allow", denyApp, createApp), outdated + "replaces the entry: Deny Sub", applied,
	},
	"deleteAcl": {changedBy("name=app&resource=Topic:orders", denyApp, createApp, allowApp), outdated + "remove: Deny Sub", applied},
	"deleteTopic": {func(s *site) (string, func()) {
		return "name=orders&cluster=DefaultCluster", func() { s.order("orders", 0, 4) }
	}, outdated + "Messages 4", applied},
	"deleteGroup": {func(s *site) (string, func()) {
		return "name=billing&cluster=DefaultCluster", func() { s.deadLetter("billing", s.stored("orders")[0].MsgID) }
	}, outdated + "Dead letters 1", applied},
	"send": {func(s *site) (string, func()) {
		return "topic=orders&body=x", s.elsewhere("change=deleteTopic&name=orders&cluster=DefaultCluster")
	}, outdated + "The topic orders does not exist", ""},
	"offsets": {func(s *site) (string, func()) {
		s.commit("billing", "orders", 0, 2)
		return "group=billing&topic=orders&to=end", func() { s.commit("billing", "orders", 0, 0) }
	}, outdated + "Skipped 3", "Queues reset: 1 of 1"},
	"namespace": {func(s *site) (string, func()) {
		return "cluster=DefaultCluster&name=prod&state=declared", func() {
			s.must(s.admin.CallBroker(s.broker, adminclient.Request(protocol.UpdateNamespace, protocol.UpdateNamespaceHeader{Name: "prod", Adopt: true})))
		}
	}, outdated + "adopted → declared", applied},
	"hand": {func(s *site) (string, func()) {
		s.join("billing", "one", "orders", "*")
		shown := s.await("message?id="+s.stored("orders")[0].MsgID, "Deliver to one consumer")
		_, fields := shown.form("Consumer")
		return fields + "&consumer=" + attribute(shown.element("option", "one"), "value"), s.elsewhere("change=deleteGroup&name=billing&cluster=DefaultCluster")
	}, outdated + "billing", ""},
	"recall": {func(s *site) (string, func()) {
		form := "broker=broker-a&id=" + s.send("orders", 0, "later", "TIMER_DELAY_SEC", "1000")
		return form, s.elsewhere(form + "&change=recall")
	}, outdated + "already been recalled", ""},
	"commit":   {decidedMeanwhile("rollback"), outdated + "no open transaction", ""},
	"rollback": {decidedMeanwhile("commit"), outdated + "already in its topic", ""},
	"redrive":  {withDeadLetters("discard"), outdated + "Redrive 1 dead letter to billing", "Redriven: 1 of 1"},
	"discard":  {withDeadLetters("redrive"), outdated + "Discard 1 dead letter of billing", "Discarded: 1 of 1"},
	"stop": {func(s *site) (string, func()) {
		stop := s.slowRedrive()
		return stop, func() {
			s.mqadmin("", "redrive -g billing --discard")
			s.until(s.log.String, func() bool { return strings.Contains(s.log.String(), "changed by someone else") })
		}
	}, outdated + "no longer running", ""},
	"dismiss": {func(s *site) (string, func()) {
		s.advance(time.Hour)
		s.await("", "billing lag of 3")
		return "id=no-consumers/billing&duration=1h", func() { s.commit("billing", "orders", 0, 3) }
	}, outdated + "no longer reported", ""},
	"undismiss": {func(s *site) (string, func()) {
		s.advance(time.Hour)
		s.await("", "billing lag of 3")
		s.post("plan", "change=dismiss&id=no-consumers/billing&duration=0").confirm()
		return "id=no-consumers/billing", s.elsewhere("change=undismiss&id=no-consumers/billing")
	}, outdated + "is not dismissed", ""},
	"testAlert": {func(s *site) (string, func()) { // it depends on no state, so only time can make it out of date
		url, _ := newReceiver(s.t.(*testing.T), "")
		s.serve("consoleWebhookUrl", url).await("", "Send a test alert")
		return "", func() { s.advance(5 * time.Minute) }
	}, "has expired", ""},
}

// submit posts a form to the page that previews changes.
func (b *tab) submit(form string) {
	quoted, _ := json.Marshal(form)
	b.eval(fmt.Sprintf(`{
		const form = Object.assign(document.createElement("form"), { method: "post", action: "plan" });
		for (const [name, value] of new URLSearchParams(%s)) form.append(Object.assign(document.createElement("input"), { name, value }));
		document.body.appendChild(form).submit();
	}`, quoted))
}

// confirmTwice sends the two requests of a double click. The browser shows only the response to the second.
func (b *tab) confirmTwice() {
	b.eval(`{
		const form = document.querySelector('form[action="apply"]');
		fetch("apply", { method: "POST", body: new URLSearchParams(new FormData(form)), redirect: "manual" }).then(() => form.querySelector("button").click());
	}`)
}

func TestEveryChangeIsConfirmedAsPreviewed(t *testing.T) {
	t.Parallel()
	require.Equal(t, console.ChangeKinds(), slices.Sorted(maps.Keys(confirmations)), "each kind of change needs a case")
	for change, c := range confirmations {
		t.Run(change, func(t *testing.T) {
			s := inProcess(t, rmqtest.Config("recallMessageEnable", "true"))
			s.backlog(3)
			form, meanwhile := c.arrange(s)
			executed := func() int { return strings.Count(s.log.String(), `"details":`) }
			before := executed()
			b := s.newTab()
			b.open("help")
			b.submit(form + "&change=" + change)
			b.sees("This is a preview")
			meanwhile()
			b.confirmTwice()
			b.sees(c.again)
			require.Equal(t, before, executed())
			if c.result != "" {
				b.confirmTwice()
				b.sees("Executed at .*" + c.result)
				require.Equal(t, before+1, executed())
			}
		})
	}
}

func TestRetentionIsChangedOnABusyTopic(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(19)
	s.advance(time.Minute)
	b := s.newTab()
	for _, language := range []struct{ name, preview, again, done string }{
		{"zh", "过期：早于新的保留时间 19 19", "数量仍在变化", ""},
		{"en", "expired: older than the new retention 20 20", "retention 21 21 .* The numbers are changing", "which you accepted"},
	} {
		b.open("language?to=" + language.name)
		b.open("topic-settings?name=orders")
		b.checkLayout("retention-form-" + language.name)
		b.tabUntil("expire", `document.activeElement.name ?? ""`)
		b.keys("7s\r")
		b.sees(language.preview)
		more := func() { s.order("orders", 0, 0); s.advance(time.Minute) }
		more()
		b.confirmTwice()
		b.sees(language.again)
		b.checkLayout("retention-preview-" + language.name)
		if language.done != "" {
			more()
			b.tabUntil("accept", `document.activeElement.name ?? ""`)
			b.keys(" ")
			b.choose("Update topic orders", language.done)
		}
	}
	require.Equal(t, "7", s.topicConfig(s.broker, "orders").Attributes["expire.after.seconds"])
}
