// SPDX-License-Identifier: Apache-2.0

// windowlag.go: what the lag metrics need to know about the window of a group that locks keys.

package pop

// WindowBacklog returns the offset after a queue's window, and how many messages in the window are not acknowledged yet. Both are 0
// without a window.
func (o *Orders) WindowBacklog(q Queue) (end, messages int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := o.windows[q]; w != nil {
		return w.next, int64(w.size)
	}
	return 0, 0
}
