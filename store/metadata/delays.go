// SPDX-License-Identifier: Apache-2.0

// delays.go: delayOffset.json, the next queue offset to deliver for each delay level. Java: ScheduleMessageService.

package metadata

import (
	"bufio"
	"maps"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
)

// delaysPerVersion is the number of updates after which the data version increases (Java:
// delayOffsetUpdateVersionStep).
const delaysPerVersion = 200

// Delays holds the next offset to deliver for each delay level. It is saved periodically, so as in Java a crash causes
// duplicate deliveries.
type Delays struct {
	*jsontable.Kept

	mu      sync.Mutex
	offsets map[int32]int64 // delay level -> next offset in its queue
	version protocol.DataVersion
	unknown map[string]fastjson.Raw // unknown JSON members of the file; read-only after Load
	updates int64
}

// NewDelays returns an empty table backed by f.
func NewDelays(f *jsontable.File) *Delays {
	d := &Delays{offsets: map[int32]int64{}, version: protocol.DataVersion{TimestampMs: f.Clock.Now().UnixMilli()}}
	d.Kept = jsontable.Keep(f, d.read, d.Print)
	return d
}

type delaysFile struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	OffsetTable map[int32]int64      `json:"offsetTable"`
}

func readDelays(text []byte) (delaysFile, error) {
	content := delaysFile{OffsetTable: map[int32]int64{}}
	return content, fastjson.Unmarshal(text, &content)
}

func (d *Delays) read(text []byte) error {
	content, err := readDelays(text)
	if err != nil {
		return err
	}
	rest := map[string]fastjson.Raw{}
	if err := fastjson.Unmarshal(text, &rest); err != nil {
		return err
	}
	delete(rest, "dataVersion")
	delete(rest, "offsetTable")
	d.version, d.offsets, d.unknown = content.DataVersion, content.OffsetTable, rest
	return nil
}

// Get returns the next offset to deliver for a delay level.
func (d *Delays) Get(level int32) (int64, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	offset, ok := d.offsets[level]
	return offset, ok
}

// Put sets the next offset to deliver for a delay level.
func (d *Delays) Put(level int32, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, ok := d.offsets[level]; ok && old == offset {
		return
	}
	d.offsets[level] = offset
	if d.updates++; d.updates%delaysPerVersion == 0 {
		d.version.Counter++
		d.version.TimestampMs = d.Clock.Now().UnixMilli()
	}
	d.Changed()
}

// All returns the next offset of every level.
func (d *Delays) All() map[int32]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.offsets)
}

// Print writes the table in its file format.
func (d *Delays) Print(w *bufio.Writer) error {
	d.mu.Lock()
	version, offsets := d.version, maps.Clone(d.offsets)
	d.mu.Unlock()
	return jsontable.Print(w, version, d.unknown, jsontable.Value("offsetTable", offsets))
}
