// SPDX-License-Identifier: Apache-2.0

// promotion.go: a slave that becomes master before it has its master's objects. It does not know which messages are archived, so
// their reads fail, and its archive is read-only until it has the objects or an operator gives them up.

package archive

import (
	"cmp"
	"errors"
)

var errLacksObjects = errors.New("this Broker was promoted before it had its master's objects; " +
	"set that master's archiveUrl or copy its archive, and run rocketd archive takeover; --drop-missing gives them up")

// Lead must be called on a master before its first append.
func (a *Archive) Lead() {
	bounds := a.log.Bounds()
	a.owner.masterFrom = bounds.End
	a.dropMasterTimes()
	a.identity.set(func(id *identity) {
		if id.awaitsObjects() && bounds.Start > 0 {
			id.LacksBefore = cmp.Or(id.LacksBefore, bounds.Start)
		} else {
			id.Complete, id.LacksBefore = true, 0
		}
	})
	if a.AwaitsObjects() {
		_ = a.identity.save() // for the takeover command; Save tries again
	}
}

// leadsWithoutObjects reports whether this is such a master.
func (a *Archive) leadsWithoutObjects() bool {
	return a.AwaitsObjects() && a.deps.IsMaster()
}

// findsObjects reports whether a listing ends the wait for the former master's objects. head is nil if there is no manifest.
// A directory needs a takeover, because it may be an outdated one of this replica.
func (a *Archive) findsObjects(head *manifest, c *claim) bool {
	id, request := a.identity.get(), a.owner.takeover
	if request != nil && request.DropMissing {
		return true
	}
	isOwn := c.current || c.proven >= id.LacksBefore
	return (a.shared() || request != nil) && isOwn && id.isCoveredBy(head)
}

// isCoveredBy reports whether a manifest has all objects that precede this store's commit log. head may be nil. The end of the
// writer's commit log proves nothing, because most messages are archived only just before their file is deleted.
func (id *identity) isCoveredBy(head *manifest) bool {
	return head != nil && id.LacksBefore > 0 && head.LogStart >= id.LacksBefore
}

// checkTakeover fails if a takeover would leave this store waiting for its former master's objects.
func (id *identity) checkTakeover(head *manifest, o TakeoverOptions) error {
	const prefix = "the store was a slave that did not have its master's objects, and "
	switch {
	case !id.awaitsObjects() || o.DropMissing:
		return nil
	case id.LacksBefore == 0:
		return errors.New(prefix + "has not recorded which ones it lacks; start it as master first")
	case !id.isCoveredBy(head):
		return errors.New(prefix + "this archive does not show that it has them all; set the former master's archiveUrl or copy its " +
			"current archive directory, or add --drop-missing to give up what this archive lacks")
	case head.Store != id.Store && !o.Force:
		return errors.New(prefix + "nothing shows that this archive is that master's; if it is, add --force")
	}
	return nil
}

// finishPromotion must follow the listing that has added the objects to the catalog.
func (a *Archive) finishPromotion() error {
	a.identity.set(func(id *identity) { id.Complete, id.LacksBefore = true, 0 })
	a.deps.Log.Info().Str("archive", a.cfg.Location).Msg("this master no longer waits for its former master's archive objects")
	a.requestListing() // which allows a manifest
	return a.Save()
}
