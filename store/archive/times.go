// SPDX-License-Identifier: Apache-2.0

// times.go: archiveReservedTime and archiveUnconsumedTime in a replica group. A slave applies its master's if they are longer, so
// that it has the same messages when it is promoted. A master applies only its own, or a rolling restart could never lower them.

package archive

import (
	"fmt"

	"rocketd/internal/base/vfs"
)

// Times are the retention times that a Broker's configuration gives all topics. 0 turns a rule off.
type Times struct {
	ReservedHours   int64 `json:"reservedHours"`
	UnconsumedHours int64 `json:"unconsumedHours"`
}

func (t Times) isSet() bool { return t != Times{} }

func (t Times) atLeast(other Times) Times {
	return Times{ReservedHours: max(t.ReservedHours, other.ReservedHours), UnconsumedHours: max(t.UnconsumedHours, other.UnconsumedHours)}
}

// Times returns the times that apply on this replica.
func (a *Archive) Times() Times {
	if id := a.identity.get(); id != nil {
		return a.cfg.Times.atLeast(id.MasterTimes)
	}
	return a.cfg.Times
}

func (a *Archive) usesMasterTimes() bool { return a.Times() != a.cfg.Times }

// FollowTimes saves a master's times. Like Save, it does not fail on a full disk.
func (a *Archive) FollowTimes(master Times) error {
	before := a.Times()
	a.identity.set(func(id *identity) { id.MasterTimes, id.AllTopics = master, id.AllTopics || master.isSet() })
	if a.Times() != before && a.usesMasterTimes() {
		a.warnOfTimes("this slave archives by its master's longer retention times, but only until it is promoted; give all replicas the same")
	}
	if !a.identity.get().AllTopics { // a replica group without an archive needs no file
		return nil
	}
	if err := a.identity.save(); !vfs.Full(err) {
		return err
	}
	return nil
}

// dropMasterTimes runs at a promotion.
func (a *Archive) dropMasterTimes() {
	if a.usesMasterTimes() {
		a.warnOfTimes("this master archives for a shorter time than its former master; unless that is intended, raise its keys and restart it")
		a.replica.longerTimes.Store(new(a.identity.get().MasterTimes))
	}
	if a.identity.get().MasterTimes.isSet() {
		_ = a.FollowTimes(Times{}) // the next start tries again
	}
}

// FormerTimes returns the former master's keys if this start was a promotion that has shortened the times, or else "".
func (a *Archive) FormerTimes() string {
	t := a.replica.longerTimes.Load()
	if t == nil {
		return ""
	}
	return fmt.Sprintf("archiveReservedTime=%d, archiveUnconsumedTime=%d", t.ReservedHours, t.UnconsumedHours)
}

func (a *Archive) warnOfTimes(text string) {
	own, master := a.cfg.Times, a.identity.get().MasterTimes
	a.deps.Log.Warn().Int64("archiveReservedTime", own.ReservedHours).Int64("masterReservedTime", master.ReservedHours).
		Int64("archiveUnconsumedTime", own.UnconsumedHours).Int64("masterUnconsumedTime", master.UnconsumedHours).Msg(text)
}
