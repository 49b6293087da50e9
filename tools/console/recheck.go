// SPDX-License-Identifier: Apache-2.0

// recheck.go: decides whether a confirmation still matches its preview. Everything that a preview shows must be the same
// when the planner runs again, so a planner that does nothing is safe. For values that move on a busy cluster it has
// three exceptions: live, pinned and atMost.

package console

import (
	"crypto/sha256"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"slices"
	"sync"

	"rocketd/tools/i18n"
)

// planning is the state of one run of a planner.
type planning struct {
	stale  bool        // the confirmation has no new snapshot, so a count may be higher than it seems
	inTime func() bool // the time budget that all counts of the plan share

	mu       sync.Mutex
	pins     map[string]any // in a confirmation, the values of the preview
	exceeded bool           // a number has moved further than the preview allows
}

// live marks a cell that only informs, such as a rate or an age. It may differ at the confirmation.
func live(c cell) cell { c.live = true; return c }

// pinned returns current in a preview, and the preview's value in its confirmation. It fixes what a change applies to,
// such as "all messages up to now". key must be unique in the plan, and the caller must not modify the result.
func pinned[T any](rq *request, key string, current T) T {
	rq.planning.mu.Lock()
	defer rq.planning.mu.Unlock()
	if shown, ok := rq.planning.pins[key].(T); ok {
		return shown
	}
	rq.planning.pins[key] = current
	return current
}

// atMost returns the number to show for a count of what a change destroys. The count may fall until the confirmation. If
// it rises, the user gets a new preview, and can choose there to accept any further rise.
func (rq *request) atMost(key string, count int64) int64 {
	shown := pinned(rq, key, count)
	if count > shown || rq.planning.stale {
		rq.exceedPreview()
	}
	return shown
}

// exceedPreview is atMost for a planner that compares pinned and current values itself.
func (rq *request) exceedPreview() {
	rq.planning.mu.Lock()
	defer rq.planning.mu.Unlock()
	rq.planning.exceeded = true
}

// dependsOn adds state that the preview does not show in full, but that must not change. It is compared as JSON.
func (p *plan) dependsOn(state ...any) { p.state = append(p.state, state...) }

// digest returns a hash of what the preview shows and depends on.
func (p *plan) digest() (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	writeTexts(h, p.title)
	writeCells(h, slices.Concat(p.Notices, p.Actions))
	writeTiles(h, p.Tiles)
	for _, f := range p.Findings { // the evidence has live numbers
		writeTexts(h, f.ID, f.Level)
	}
	for _, s := range p.Sections {
		writeTexts(h, s.Title, s.Lead, s.Code, len(s.Rows))
		writeTiles(h, s.Facts)
		writeCells(h, s.Links)
		for _, r := range s.Rows {
			writeCells(h, r.Cells)
		}
	}
	err = json.MarshalWrite(h, []any{p.commands, p.state}, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	return [sha256.Size]byte(h.Sum(nil)), err
}

func writeTexts(w io.Writer, values ...any) {
	for _, value := range values {
		fmt.Fprintf(w, "%q", i18n.English.Text(value))
	}
}

func writeCells(w io.Writer, cells []cell) {
	for _, c := range cells {
		if !c.live {
			writeTexts(w, c.Text, c.Note, c.Link)
			writeCells(w, c.More)
		}
	}
}

func writeTiles(w io.Writer, tiles []tile) {
	for _, t := range tiles {
		writeTexts(w, t.Label)
		writeCells(w, []cell{t.Value})
	}
}
