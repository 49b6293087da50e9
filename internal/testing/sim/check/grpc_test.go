// SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/history"
)

func violatedBy(t *testing.T, s history.Subscription, events string) (kinds Kind) {
	for _, v := range History(parse(t, history.Settings{Mode: history.Single}, s, events)) {
		kinds += v.Kind
	}
	return kinds
}

func TestARenewedMessageStaysInvisibleWithoutFaults(t *testing.T) {
	const renewed = "1 send m; 2 deliver m lease=30; 21 renew m lease=60; "
	for events, want := range map[string]Kind{
		"40 consume m receipt=1":                      Exclusion,
		"90 consume m receipt=1":                      "",
		"50 ack m; 90 consume m receipt=1":            Duplicate,
		"22 !network; 40 consume m receipt=1":         "",
		"35 extend m lease=1; 40 consume m receipt=1": "",
	} {
		require.Equal(t, want, violatedBy(t, history.Subscription{Pop: true}, renewed+events), events)
	}
}

func TestMessagesWhoseQueueAProxyChoseAreOrderedAsStored(t *testing.T) {
	const sent = "1 send m class=proxied; 2 send n class=proxied; "
	for events, want := range map[string]Kind{
		"3 consume n offset=1; 4 consume m":                      Order,
		"3 consume n; 4 consume m offset=1":                      "",
		"3 consume n offset=1; 4 ack m topic=%DLQ%g; 5 stored m": "",
	} {
		require.Equal(t, want, violatedBy(t, history.Subscription{Pop: true, Ordered: true}, sent+events), events)
	}
}

func TestAMessageGroupIsOrderedAcrossQueues(t *testing.T) {
	const overtaken = "; 3 consume n broker=b; 4 consume m"
	for events, want := range map[string]Kind{
		"1 send m class=proxied value=k; 2 send n class=proxied value=k" + overtaken:                 Order,
		"1 send m class=proxied value=k; 2 send n class=proxied value=other" + overtaken:             "",
		"1 send m class=proxied value=k for=1.5; 2 send n class=proxied value=k" + overtaken:         "",
		"1 send m class=proxied value=k outcome=unknown; 2 send n class=proxied value=k" + overtaken: Unavailable, // but not Order
	} {
		require.Equal(t, want, violatedBy(t, history.Subscription{Pop: true, Ordered: true}, events), events)
	}
}

func TestOnlyDifferentKeysMayOvertakeEachOther(t *testing.T) {
	const overtaken = "1 send m key=a; 2 send n offset=1 %[1]s; 3 consume n offset=1 %[1]s; 4 consume m key=a"
	const shared = "1 send m key=a; 2 send n offset=1 %[1]s; 3 deliver m key=a lease=60 by=x receipt=1; 4 deliver n offset=1 %[1]s lease=60 by=y receipt=2; " +
		"5 ack m receipt=1; 6 ack n offset=1 receipt=2; 7 stored m; 7 stored n offset=1"
	for events, kind := range map[string]Kind{overtaken: Order, shared: Exclusion} {
		byKey := history.Subscription{Pop: true, Ordered: true, ByKey: true}
		require.Empty(t, violatedBy(t, byKey, fmt.Sprintf(events, "key=b")))
		require.Equal(t, kind, violatedBy(t, byKey, fmt.Sprintf(events, "key=a")))
		require.Equal(t, kind, violatedBy(t, byKey, fmt.Sprintf(events, "by=y")), "without a key")
		require.Equal(t, kind, violatedBy(t, history.Subscription{Pop: true, Ordered: true}, fmt.Sprintf(events, "key=b")))
	}
}

func TestNoFaultExcusesAWrongResponse(t *testing.T) {
	require.Empty(t, violatedBy(t, history.Subscription{}, "1 expect denial"))
	require.Equal(t, WrongResponse, violatedBy(t, history.Subscription{}, "1 !kill; 1 expect denial value=accepted"))
}
