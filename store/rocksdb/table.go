// SPDX-License-Identifier: Apache-2.0

// table.go: reads an SST file. Its footer locates the index of the data blocks, and the metaindex, which locates the
// properties and the range deletions. RocksDB: BlockBasedTable.

package rocksdb

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
)

const (
	// The footer is checksumType:1, two handles, padding, formatVersion:4 and tableMagic:8.
	footerBytes, footerVersionAt = 53, 41

	tableMagic     = 0x88e241b785f4cff7
	formatVersion  = 5
	checksumCRC32C = 1

	blockProperties     = "rocksdb.properties"
	blockRangeDeletions = "rocksdb.range_del"
	blockDictionary     = "rocksdb.compression_dict"

	propertyIndexType     = "rocksdb.block.based.table.index.type"
	propertyIndexUserKeys = "rocksdb.index.key.is.user.key"
	propertyIndexDeltas   = "rocksdb.index.value.is.delta.encoded"
	binarySearchIndex     = "\x00\x00\x00\x00"
	propertyTrue          = "\x01"
)

type table struct {
	*file
	number, listedSize uint64
	from, to           []byte // the keys lie in [from, to)

	index         handle
	indexUserKeys bool // the index has no internal keys
}

// readMetadata validates the table's format, locates the index and returns the range deletions.
func (t *table) readMetadata() ([]span, error) {
	metaindex, err := t.readFooter()
	if err != nil {
		return nil, err
	}
	blocks, err := t.readMap(metaindex)
	if err != nil {
		return nil, err
	} else if blocks[blockDictionary] != nil {
		return nil, errors.New("unsupported compression dictionary")
	}
	locate := func(name string) handle { return (&decoder{rest: blocks[name]}).handle() }
	properties, err := t.readMap(locate(blockProperties))
	if err != nil {
		return nil, err
	}
	if string(properties[propertyIndexType]) != binarySearchIndex || string(properties[propertyIndexDeltas]) != propertyTrue {
		return nil, errors.New("unsupported index type")
	}
	t.indexUserKeys = string(properties[propertyIndexUserKeys]) == propertyTrue
	if blocks[blockRangeDeletions] == nil {
		return nil, nil
	}
	return t.readRangeDeletions(locate(blockRangeDeletions))
}

func (t *table) readFooter() (metaindex handle, err error) {
	var footer [footerBytes]byte
	if t.size >= footerBytes {
		err = t.read(footer[:], t.size-footerBytes)
	}
	switch version := le.Uint32(footer[footerVersionAt:]); {
	case err != nil:
		return handle{}, err
	case le.Uint64(footer[footerVersionAt+4:]) != tableMagic:
		return handle{}, errors.New("it is not a block-based table")
	case version != formatVersion:
		return handle{}, fmt.Errorf("unsupported format version %d", version)
	case footer[0] != checksumCRC32C:
		return handle{}, fmt.Errorf("unsupported checksum type %d", footer[0])
	}
	d := decoder{rest: footer[1:footerVersionAt]}
	metaindex, t.index = d.handle(), d.handle()
	return metaindex, d.err
}

func (t *table) blockReader(h handle) blockReader {
	b, err := t.readBlock(h)
	return blockReader{decoder: decoder{b, err}}
}

func (t *table) readMap(h handle) (map[string][]byte, error) {
	r, m := t.blockReader(h), map[string][]byte{}
	for r.next() {
		m[string(r.key)] = r.value
	}
	return m, r.err
}

func (t *table) readRangeDeletions(h handle) (deletions []span, err error) {
	r := t.blockReader(h)
	for r.next() {
		var e entry
		if !e.setInternalKey(bytes.Clone(r.key)) || e.kind != kindRangeDelete {
			return nil, errMalformed
		}
		// A deletion applies only within its table's range. Outside, compactions may have reset the sequence numbers
		// of newer keys to 0.
		from, to := slices.MaxFunc([][]byte{e.key, t.from}, bytes.Compare), slices.MinFunc([][]byte{r.value, t.to}, bytes.Compare)
		deletions = append(deletions, span{from, to, e.sequence})
	}
	return deletions, r.err
}

// indexEntry locates a data block, whose keys are not above last.
type indexEntry struct {
	last []byte
	handle
}

// cachedTable has a table's index and the data block that was read last, where the next scan often starts.
type cachedTable struct {
	index   []indexEntry
	blockAt handle
	block   []byte
}

// tableCache is emptied when its estimated size reaches maxCacheBytes.
type tableCache struct {
	tables map[*table]*cachedTable
	bytes  int
}

const (
	maxCacheBytes   = 128 << 20
	indexEntryBytes = 40
)

func (c *tableCache) get(t *table) (*cachedTable, error) {
	if cached := c.tables[t]; cached != nil {
		return cached, nil
	}
	b, err := t.readBlock(t.index)
	d, cached := decoder{b, err}, &cachedTable{}
	for d.more() {
		if shared := d.varint(); shared != 0 {
			return nil, errors.New("unsupported index restart interval")
		}
		e := entry{key: d.string()}
		if !t.indexUserKeys && !e.setInternalKey(e.key) {
			return nil, errMalformed
		}
		cached.index = append(cached.index, indexEntry{e.key, d.handle()})
	}
	if d.err != nil {
		return nil, d.err
	}
	if c.tables == nil || c.bytes >= maxCacheBytes {
		*c = tableCache{tables: map[*table]*cachedTable{}}
	}
	c.tables[t] = cached
	c.bytes += len(b) + cap(cached.index)*indexEntryBytes + dataBlockBytes
	return cached, nil
}

// seek returns a source of the table's entries, starting at the key from.
func (t *table) seek(cache *tableCache, from []byte) source {
	cached, err := cache.get(t)
	if err != nil {
		return func(*entry) (bool, error) { return false, t.wrap(err) }
	}
	i, _ := slices.BinarySearchFunc(cached.index, from, func(e indexEntry, key []byte) int { return bytes.Compare(e.last, key) })
	var r blockReader
	return func(e *entry) (bool, error) {
		for {
			for ; !r.next(); i++ {
				if r.err != nil || i == len(cached.index) {
					return false, t.wrap(r.err)
				}
				if h := cached.index[i].handle; cached.block == nil || cached.blockAt != h {
					cached.blockAt = h
					cached.block, r.err = t.readBlock(h)
				}
				r.rest, r.key = cached.block, r.key[:0]
			}
			switch {
			case !e.setInternalKey(r.key):
				return false, t.wrap(errMalformed)
			case e.kind != kindPut && e.kind != kindDelete:
				return false, t.wrap(fmt.Errorf("unsupported entry type %d", e.kind))
			case from == nil || bytes.Compare(e.key, from) >= 0:
				e.value, from = r.value, nil
				return true, nil
			}
		}
	}
}
