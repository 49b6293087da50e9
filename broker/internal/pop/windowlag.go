// SPDX-License-Identifier: Apache-2.0

// windowlag.go: what the lag metrics and offset resets need to know about the window of a group that locks keys.

package pop

// extent is a summary of a window.
type extent struct{ start, deliveredEnd, next, size int64 }

// finished returns how many messages behind the first unacknowledged one are acknowledged or filtered.
func (e extent) finished() int64 { return e.next - e.start - e.size }

func (o *Orders) extent(q Queue) (e extent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := o.windows[q]; w != nil {
		e = extent{w.start(), w.deliveredEnd, w.next, int64(w.size)}
	}
	return e
}

// currentWindow returns the zero extent unless a queue's window continues the group's offset. Only an ordered pop drops one that does not,
// after a reset or when the group has become unordered.
func (s *Service) currentWindow(q Queue) extent {
	e := s.orders.extent(q)
	if e.size == 0 {
		return extent{}
	}
	if committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID); committed != e.start || s.orders.isReset(q) {
		return extent{}
	}
	return e
}

// WindowBacklog returns the offset after a queue's window, and how many messages in the window are not acknowledged yet. Both are 0
// without a window.
func (s *Service) WindowBacklog(q Queue) (end, messages int64) {
	e := s.currentWindow(q)
	return e.next, e.size
}

// ResetBack completes a reset that moves a group only back. If the group's offset is before the target but other keys have passed that,
// the group repeats its window.
func (s *Service) ResetBack(q Queue, offset int64) {
	if e := s.currentWindow(q); offset < e.deliveredEnd {
		s.Offsets.AssignReset(q.Group, q.Topic, q.QueueID, min(e.start, offset))
	}
}
