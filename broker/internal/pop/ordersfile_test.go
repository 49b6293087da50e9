// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
)

// javaOrders is the file that Java 5.5.0 wrote after a client popped four messages, acknowledged the second, and
// changed the invisible time of the last two.
const javaOrders = `{
	"orderInfoCount":1,
	"orderedConsumptionLevel":"QUEUE",
	"table":{
		"Ordered@fifo":{
			0:{
				"a":"first",
				"cm":2,
				"i":600000,
				"l":1797911376318,
				"o":[0,1,2,3],
				"oc":{},
				"ot":{
					2:1797912076483,
					3:1797911376538
				},
				"popTime":1797911376304
			}
		}
	}
}`

const javaPopMs = 1797911376304

var javaQueue = Queue{Topic: "Ordered", Group: "fifo"}

// ordersOf loads a file with the clock ten seconds after Java's pop.
func ordersOf(t *testing.T, text string) (*Orders, *clockwork.FakeClock, vfs.FS) {
	t.Helper()
	disk, clock := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(javaPopMs+10_000))
	require.NoError(t, disk.MkdirAll("/store/config"))
	require.NoError(t, vfs.WriteFile(disk, ordersPath, []byte(text)))
	return loadOrders(t, disk, clock), clock, disk
}

func TestJavaOrderInfoIsLoaded(t *testing.T) {
	o, clock, _ := ordersOf(t, javaOrders)
	require.True(t, o.Blocked(javaQueue, "second"))
	require.False(t, o.Blocked(javaQueue, "first"))
	next, err := o.Ack(javaQueue, 0, javaPopMs)
	require.NoError(t, err)
	require.Equal(t, int64(2), next)

	clock.Advance(600 * time.Second) // the third message is invisible for longer
	require.True(t, o.Blocked(javaQueue, "second"))
	clock.Advance(100 * time.Second)
	require.False(t, o.Blocked(javaQueue, "second"))
	require.Equal(t, []int32{1, 1, 0}, o.Record(javaQueue, OrderedPop{AttemptID: "second", TimeMs: clock.Now().UnixMilli(), Offsets: []int64{2, 3, 4}}))
}

// Earlier releases also listed messages that a smaller pop had left behind, with a visible time before that pop.
func TestOrdersWithLeftoverMessagesAreLoaded(t *testing.T) {
	o, _, _ := ordersOf(t, `{"table":{"Ordered@fifo":{"0":{"cm":2,"i":600000,"l":1797911376318,"o":[5,1,2],"oc":{"5":1},`+
		`"ot":{"6":1797911376303,"7":1797911376303},"popTime":1797911376304}}}}`)
	require.True(t, o.Blocked(javaQueue, ""))
	next, err := o.Ack(javaQueue, 5, javaPopMs)
	require.NoError(t, err)
	require.Equal(t, int64(7), next)
	require.False(t, o.Blocked(javaQueue, ""))
	require.Equal(t, []int32{1, 0}, o.Record(javaQueue, OrderedPop{TimeMs: javaPopMs + 10_000, Offsets: []int64{7, 8}}))
}

// Unknown JSON members are preserved; those of a pop for as long as the pop is kept.
func TestUnknownMembersOfOrdersStay(t *testing.T) {
	text := strings.NewReplacer(`"table":{`, `"new":[{1:2}],"table":{`, `"cm":2`, `"cm":2,"newer":{"b":[1]}`).Replace(javaOrders)
	o, clock, disk := ordersOf(t, text)
	_, err := o.Ack(javaQueue, 3, javaPopMs)
	require.NoError(t, err)
	require.NoError(t, o.Save())
	requireJSON(t, strings.Replace(text, `"cm":2`, `"cm":10`, 1), disk)

	o = loadOrders(t, disk, clock)
	o.Forget(javaQueue)
	require.NoError(t, o.Save())
	requireJSON(t, `{"new":[{1:2}],"orderInfoCount":0,"orderedConsumptionLevel":"QUEUE","table":{}}`, disk)
}

func requireJSON(t *testing.T, want string, disk vfs.FS) {
	t.Helper()
	got, err := vfs.ReadFile(disk, ordersPath)
	require.NoError(t, err)
	var values [2]any
	for i, text := range []string{strings.Replace(want, `"oc":{},`, "", 1), string(got)} {
		var members map[string]fastjson.Raw
		require.NoError(t, fastjson.Unmarshal([]byte(text), &members))
		strict, err := fastjson.Marshal(members)
		require.NoError(t, err)
		require.NoError(t, fastjson.Unmarshal(strict, &values[i]))
	}
	require.Equal(t, values[0], values[1])
}

// Only the unreadable entries are dropped; other queues are unaffected.
func TestOrdersThatCannotBeReadAreDropped(t *testing.T) {
	for _, damage := range []string{`"o":[0,3,2]`, `"o":"none"`, `"cm":"many","o":[0]`} {
		text := strings.Replace(javaOrders, `0:{`, `1:{`+damage+`},0:{`, 1)
		text = strings.Replace(text, `"table":{`, `"table":{"T@g":[],"T@h":{"first":{}},`, 1)
		var log bytes.Buffer
		disk, clock := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(javaPopMs))
		require.NoError(t, disk.MkdirAll("/store/config"))
		require.NoError(t, vfs.WriteFile(disk, ordersPath, []byte(text)))
		o := NewOrders(&jsontable.File{Path: ordersPath, FS: disk, Clock: clock, Log: zerolog.New(&log)})
		require.NoError(t, o.Load())
		require.Equal(t, []Queue{javaQueue}, o.known(), damage)
		require.Equal(t, 3, strings.Count(log.String(), "dropped an unreadable entry"), log.String())
	}
}

func TestOrdersAreForgotten(t *testing.T) {
	o, clock, disk := ordersOf(t, javaOrders)
	clock.Advance(ordersRetention - 11*time.Second)
	require.NoError(t, o.Save())
	require.NotEmpty(t, o.known())
	clock.Advance(2 * time.Second)
	require.NoError(t, o.Save())
	require.Empty(t, o.known())
	require.Empty(t, loadOrders(t, disk, clock).known())

	one, two := Queue{"T", "g", 1}, Queue{"T", "g", 2}
	for _, q := range []Queue{one, two} {
		o.Record(q, OrderedPop{TimeMs: clock.Now().UnixMilli(), InvisibleMs: 1000, Offsets: []int64{7}})
	}
	o.ForgetIf(func(q Queue) bool { return q.QueueID == 2 })
	require.True(t, o.Blocked(one, ""))
	require.False(t, o.Blocked(two, ""))
	_, err := o.Ack(two, 7, clock.Now().UnixMilli())
	require.ErrorIs(t, err, ErrOtherPop)
	clock.Advance(time.Hour)
	free, _ := o.Freed()
	require.Equal(t, []Queue{one}, free)
}

// After a crash the offsets may be newer than this table, and new messages may get the offsets of lost ones.
func TestOrdersAreReconciledAfterACrash(t *testing.T) {
	for name, c := range map[string]struct {
		committed, end int64
		blocked        bool
		heldEnd        int64
	}{
		"nothing was lost":           {0, 9, true, 3},
		"the offset is newer":        {3, 9, false, 0},
		"the queue has lost its end": {0, 1, true, 1},
		"the queue has lost all":     {0, 0, false, 0},
	} {
		o, _, _ := ordersOf(t, javaOrders)
		o.Reconcile(func(q Queue) (committed, end int64) {
			require.Equal(t, javaQueue, q)
			return c.committed, c.end
		})
		require.Equal(t, c.blocked, o.Blocked(javaQueue, ""), name)
		require.Equal(t, c.heldEnd, o.HeldEnd(javaQueue), name)
	}
}

// Run reschedules when a new queue will be unblocked before all others.
func TestFreeQueuesWakePops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, clock, _ := ordersOf(t, javaOrders)
		ctx, cancel := context.WithCancel(t.Context())
		woken, ended := make(chan Queue), make(chan error)
		go func() { ended <- o.Run(ctx, func(q Queue) { woken <- q }) }()
		synctest.Wait()

		soon := Queue{Topic: "T", Group: "g"}
		o.Record(soon, OrderedPop{TimeMs: clock.Now().UnixMilli(), InvisibleMs: 5000, Offsets: []int64{7}})
		synctest.Wait()
		clock.Advance(5 * time.Second)
		require.Equal(t, soon, <-woken)
		synctest.Wait()
		clock.Advance(time.Hour)
		require.Equal(t, javaQueue, <-woken)
		cancel()
		require.NoError(t, <-ended)
	})
}
