// SPDX-License-Identifier: Apache-2.0

// fsync.go: what the default SYNC_FLUSH costs a Broker that has run with Apache RocketMQ's default.

package migrate

import (
	"fmt"
	"strconv"
	"time"

	"rocketd/store"
)

// gainsSyncFlush reports whether sends to b wait for the fsync only because of the default. An elected master always waits.
func (b *Broker) gainsSyncFlush() bool {
	return !b.sets("flushDiskType") && !b.electsMaster() && !b.isFixedSlave()
}

func (b *Broker) awaitsSlaveFlush() bool {
	return b.isSyncMaster() && b.Config.FlushDiskType == store.SyncFlush
}

// flushDefault returns the rule for gainsSyncFlush, given the result of MeasureFsync.
func flushDefault(fsync time.Duration, err error) rule {
	price := fmt.Sprintf("The time of an fsync on this disk could not be measured (%v); at 1 ms, one synchronous sender gets at most 1000 sends a second.", err)
	if err == nil {
		price = fmt.Sprintf("An fsync on this disk takes %s ms, so one synchronous sender gets at most %s sends a second.",
			twoDigits(1000*fsync.Seconds()), twoDigits(1/fsync.Seconds()))
	}
	return rule{
		id: "flush-default",
		effect: "Sends wait for the fsync, because flushDiskType is not set. Apache RocketMQ does not wait, so a power loss can lose messages there. " +
			price + " Concurrent senders and batches share an fsync.",
		action: "nothing if that is fast enough. flushDiskType=ASYNC_FLUSH restores the behavior of Apache RocketMQ.",
	}
}

// twoDigits formats a number with two significant digits and no exponent.
func twoDigits(x float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 2, 64), 64) // it parses what FormatFloat writes
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}
