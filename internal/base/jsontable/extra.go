// SPDX-License-Identifier: Apache-2.0

// extra.go: the extra top-level member of a Records file, such as the tombstones in topics.json.

package jsontable

import (
	"maps"

	"rocketd/compat/fastjson"
)

// extraBytesPerEntry is how much of the extra member counts as one entry of the table: about one tombstone.
const extraBytesPerEntry = 32

// size returns the number of entries, including an estimate for the extra member. The caller holds r.mu.
func (r *Records[T]) size() int {
	return len(r.entries) + len(r.rest[r.extra])/extraBytesPerEntry + len(r.patch)
}

// Also adds an extra top-level member to the file, a JSON object maintained by the table's owner. Load passes its text
// to adopt. If always is set, the member is written even if it is empty.
func (r *Records[T]) Also(member string, always bool, adopt func(text fastjson.Raw) error) {
	r.extra, r.extraAlways, r.adopt = member, always, adopt
	r.setExtra(r.rest, fastjson.Raw(emptyObject))
}

const emptyObject = "{}"

func (r *Records[T]) setExtra(rest map[string]fastjson.Raw, text fastjson.Raw) {
	if rest[r.extra] = text; string(text) == emptyObject && !r.extraAlways {
		delete(rest, r.extra)
	}
}

func (r *Records[T]) extraText() fastjson.Raw {
	if text := r.rest[r.extra]; text != nil {
		return text
	}
	return fastjson.Raw(emptyObject)
}

// PutAlso replaces the extra top-level JSON member that Also registered, and returns once it is on disk. After an error
// the next write restores the previous member, which the caller still uses. Calls must not overlap.
func (r *Records[T]) PutAlso(text fastjson.Raw) error {
	previous, seq := r.swapExtra(text)
	err := r.commits.await(seq, r.write)
	if err != nil {
		r.swapExtra(previous)
	}
	return err
}

// swapExtra replaces the extra member in memory, and returns the previous one and the sequence number to wait for.
func (r *Records[T]) swapExtra(text fastjson.Raw) (previous fastjson.Raw, seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mergePatch()
	r.unsavedPatch = nil
	previous = r.extraText()
	rest := maps.Clone(r.rest) // a write in progress still reads the old map
	r.setExtra(rest, text)
	r.rest, r.extraChanged = rest, true
	return previous, r.bump()
}

// extraPatch has new values for members of the extra member. nil deletes one.
type extraPatch map[string]*int64

// with adds later changes to p, which may be nil, and returns it.
func (p extraPatch) with(later extraPatch) extraPatch {
	if p == nil {
		return maps.Clone(later)
	}
	maps.Copy(p, later)
	return p
}

// applyTo returns the patched text of an extra member.
func (p extraPatch) applyTo(text fastjson.Raw) fastjson.Raw {
	if len(p) == 0 {
		return text
	}
	var members extraPatch
	_ = fastjson.Unmarshal(text, &members) // the table's owner has decoded or encoded this text
	members = members.with(p)
	maps.DeleteFunc(members, func(_ string, value *int64) bool { return value == nil })
	text, _ = fastjson.Marshal(members) // strings and numbers cannot fail
	return text
}

// PatchAlso changes members of the extra member, which must all be numbers, and returns once that is on disk. A nil
// value deletes a member. The journal gets only these changes. After an error they take effect with the next write.
func (r *Records[T]) PatchAlso(changes map[string]*int64) error {
	r.mu.Lock()
	r.patch, r.unsavedPatch = r.patch.with(changes), r.unsavedPatch.with(changes)
	seq := r.bump()
	r.mu.Unlock()
	return r.commits.await(seq, r.write)
}

// mergePatch applies r.patch to r.rest. The caller holds r.mu.
func (r *Records[T]) mergePatch() {
	if len(r.patch) > 0 {
		rest := maps.Clone(r.rest) // a write in progress still reads the old map
		r.setExtra(rest, r.patch.applyTo(r.extraText()))
		r.rest, r.patch = rest, nil
	}
}
