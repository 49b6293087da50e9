// SPDX-License-Identifier: Apache-2.0

package ratelimit

import (
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func newLimiter(t testing.TB, rules string) (*Limiter, *clockwork.FakeClock) {
	require.NoError(t, CheckRules("sendLimits", rules))
	clock := clockwork.NewFakeClock()
	l := NewLimiter("sendLimits", clock)
	l.Set(rules)
	return l, clock
}

// admitted returns how many of 100 requests are admitted without waiting.
func admitted(l *Limiter, who Who, sizeBytes int) (n int) {
	for range 100 {
		if l.Admit(&who, sizeBytes, 0).Wait == 0 {
			n++
		}
	}
	return n
}

func from(addr string) Who { return Who{Addr: netip.MustParseAddr(addr)} }

func TestMostSpecificRuleApplies(t *testing.T) {
	l, _ := newLimiter(t, "topic:*=1; topic:a*=2; topic:ab*=3; Topic:abc=4/s; topic:abd=unlimited; group:g=5; user:*=6;"+
		"address:10.0.0.0/8=7; address:10.0.0.1=8; address:2001:db8::/48=9; group:large=1 KiB/s")
	for _, step := range []struct {
		who  Who
		want int
	}{
		{Who{Topic: "x"}, 1}, {Who{Topic: "y"}, 1}, {Who{Topic: "ax"}, 2}, {Who{Topic: "a"}, 0}, {Who{Topic: "abx"}, 3}, {Who{Topic: "abc"}, 4},
		{Who{Topic: "abd"}, 100}, {Who{}, 100}, {Who{Group: "large"}, 11},
		{Who{Group: "g", User: "u"}, 5}, {Who{User: "u"}, 1}, // a request rejected by one rule is not charged to the others
		{from("10.0.0.2"), 7}, {from("10.0.0.3"), 0}, {from("10.0.0.1"), 8}, {from("2001:db8::1"), 9}, {from("11.0.0.1"), 100},
	} {
		require.Equal(t, step.want, admitted(l, step.who, 100), "%+v", step.who)
	}
}

func TestRatesHoldOverTime(t *testing.T) {
	l, clock := newLimiter(t, "address:*=30,1MB")
	clock.Advance(time.Hour) // accumulates only one second of burst
	small, huge := 0, 0
	for range 1000 {
		clock.Advance(100 * time.Millisecond)
		small += admitted(l, from("10.0.0.1"), 1)
		huge += admitted(l, from("10.0.0.2"), 4e6)
	}
	require.InDelta(t, 30*101, small, 3)
	require.Equal(t, 26, huge)
}

func TestWaitingRequestsQueueUp(t *testing.T) {
	l, _ := newLimiter(t, "group:g=1")
	for _, seconds := range []time.Duration{0, 1, 2, 3, 3} {
		require.Equal(t, seconds*time.Second, l.Admit(&Who{Group: "g"}, 0, 2*time.Second).Wait)
	}
}

func TestUpdateKeepsBucketsOfUnchangedRules(t *testing.T) {
	l, _ := newLimiter(t, "topic:a=1;topic:b=1")
	require.Equal(t, 2, admitted(l, Who{Topic: "a"}, 0)+admitted(l, Who{Topic: "b"}, 0))
	l.Set("topic:a=1;topic:b=10")
	require.Equal(t, 0, admitted(l, Who{Topic: "a"}, 0))
	require.Equal(t, 10, admitted(l, Who{Topic: "b"}, 0))
	require.Equal(t, map[string]int64{"topic:a": 199, "topic:b": 189}, l.Exceeded())
	l.Set(";")
	require.False(t, l.On())
}

func TestManyNamesTakeBoundedMemory(t *testing.T) {
	l, clock := newLimiter(t, "topic:*=1")
	for i := range 2 * maxNames {
		l.Admit(&Who{Topic: strconv.Itoa(i)}, 0, 0)
	}
	require.Len(t, l.rules["topic:*"].perName, maxNames)
	require.EqualValues(t, maxNames-1, l.Exceeded()["topic:*"], "the remaining names share one bucket")
	clock.Advance(time.Second)
	require.Equal(t, 1, admitted(l, Who{Topic: "new"}, 0))
	require.Len(t, l.rules["topic:*"].perName, 1)
}

func TestInvalidRulesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"orders=1": "has the form", "topic:a": "has the form", "topic:=1": "has the form", "topic:a*b=1": "at the end",
		"topic:a=": "not a valid rate", "topic:a=0": "not a valid rate", "topic:a=-1": "not a valid rate", "topic:a=1.5MB": "not a valid rate", "topic:a=9999999999999GB": "not a valid rate",
		"topic:a=1,2": "more than one rate", "address:10.0.0.1=1;address:10.0.0.1/32=2": "more than one rule", "address:host=1": "neither an address",
		"topic:orders,other=5": "one name", "group:a,b=5": "one name", "user:a,b=5": "one name", "topic:my orders=5": "invalid topic name", "topic:a.b*=5": "invalid topic name",
	} {
		err := CheckRules("sendLimits", text)
		require.ErrorContains(t, err, "sendLimits: ", text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestAdmitAllocs(t *testing.T) {
	l, _ := newLimiter(t, "topic:a*=1GB;group:*=1000000;user:u=1GB;address:*=1GB")
	require.Zero(t, testing.AllocsPerRun(100, func() { l.Admit(&Who{"ab", "g", "u", netip.IPv6Loopback()}, 1024, 0) }))
}
