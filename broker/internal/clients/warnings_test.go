// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// testGroup is a consumer group whose members send a heartbeat every 30 seconds.
type testGroup struct {
	*Consumers
	nowMs  int64
	logged []string
}

func newTestGroup() *testGroup {
	return &testGroup{Consumers: NewConsumers(), nowMs: 1_797_900_000_000}
}

func (r *testGroup) beat(id uint64, clientID string, data protocol.ConsumerData) {
	if c := newClient(id, clientID, r.nowMs); len(data.SubscriptionDataSet) == 0 {
		r.RegisterWithoutSub("g", c, data)
	} else {
		r.Register("g", c, data)
	}
	r.nowMs += 10
}

func (r *testGroup) later() {
	for range 3 {
		r.nowMs += 10_000
		for _, warning := range r.Warnings(r.nowMs) {
			r.logged = append(r.logged, warning.Text)
		}
	}
}

func TestTwoConsumersWithOneClientIDAreNoticed(t *testing.T) {
	r := newTestGroup()
	for range 130 { // a bit over an hour
		r.beat(1, "same", consumer("T"))
		r.beat(2, "same", consumer("T"))
		r.beat(3, "other", consumer("T"))
		r.later()
	}
	text := "the consumers at 10.0.0.1:1 and 10.0.0.2:1 have the same client id, same, so both get the same messages: give each an instanceName of its own"
	require.Equal(t, []string{text, text}, r.logged, "once an hour")
}

// The OS may report a broken connection long after the client has reconnected.
func TestAReconnectIsNotADuplicateClientID(t *testing.T) {
	r := newTestGroup()
	for _, id := range []uint64{1, 1, 2, 2, 2, 3, 3} {
		r.beat(id, "same", consumer("T"))
		r.beat(9, "other", consumer("T"))
		r.later()
	}
	require.Empty(t, r.logged)
}

func TestMembersThatDisagreeAreNoticed(t *testing.T) {
	tagged := func(text string, tags ...string) protocol.ConsumerData {
		data := consumer("T")
		data.SubscriptionDataSet[0].SubString, data.SubscriptionDataSet[0].TagsSet = text, tags
		return data
	}
	for name, c := range map[string]struct {
		a, b protocol.ConsumerData
		see  string
	}{
		"the same":              {consumer("T", "U"), consumer("U", "T"), ""},
		"the same tags":         {tagged("a||b", "a", "b"), tagged("b || a", "b", "a"), ""},
		"other topics":          {consumer("T"), consumer("U"), "see [TU]"},
		"a topic more":          {consumer("T", "U"), consumer("T"), "see U"},
		"other tags":            {tagged("a", "a"), tagged("b", "b"), "see T"},
		"left out, as they may": {consumer("T"), consumer(), ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestGroup()
			for began := r.nowMs; len(r.logged) == 0 && r.nowMs-began < 10*time.Minute.Milliseconds(); {
				r.beat(1, "a", c.a)
				r.beat(2, "b", c.b)
				r.later()
				require.True(t, len(r.logged) == 0 || r.nowMs-began > mismatchGraceMs, "members are replaced one by one")
			}
			if c.see == "" {
				require.Empty(t, r.logged)
				return
			}
			require.Len(t, r.logged, 1)
			require.Regexp(t, c.see, r.logged[0])
			for range 100 {
				r.beat(1, "a", c.a)
				r.beat(2, "b", c.b)
				r.later()
			}
			require.Len(t, r.logged, 1, "once an hour")
			for range 30 {
				r.beat(1, "a", c.a)
				r.beat(2, "b", c.a)
				r.later()
			}
			require.Len(t, r.logged, 1, "they agree again")
		})
	}
}

// A heartbeat can have 16 MiB of tags, and the group is locked while they are compared.
func TestManyTagsInAnotherOrderAreTheSame(t *testing.T) {
	tags := make([]string, 1<<18)
	for i := range tags {
		tags[i] = strconv.Itoa(1e6 + i)
	}
	one := protocol.SubscriptionData{Topic: "T", SubString: "one order", TagsSet: tags}
	other := one
	other.SubString, other.TagsSet = "the other", slices.Clone(tags)
	slices.Reverse(other.TagsSet)
	require.True(t, sameTags(&one, &other))
	other.TagsSet[0] = "another"
	require.False(t, sameTags(&one, &other))
}

// One client can be in any number of groups.
func TestWarningsAreRateLimited(t *testing.T) {
	r := newTestGroup()
	logged := 0
	for range 3 {
		for n := range 2000 {
			for id := range uint64(2) {
				for range 2 {
					r.Register(fmt.Sprint("g", n), newClient(id, "same", r.nowMs), consumer("T"))
					r.nowMs++
				}
			}
		}
		logged += len(r.Warnings(r.nowMs))
	}
	require.Equal(t, maxHourly, logged)
}
