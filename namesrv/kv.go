// SPDX-License-Identifier: Apache-2.0

// kv.go: PUT_KV_CONFIG(100), GET_KV_CONFIG(101), DELETE_KV_CONFIG(102), GET_KVLIST_BY_NAMESPACE(219), and
// kvConfig.json. Sent by mqadmin and by Java's admin API. Java: KVConfigManager.
// Outcomes: Success; QueryNotFound for 101 and 219; SystemError if the file cannot be written.
// Deviations: a change that cannot be saved is rejected and discarded (Java logs the error and reports success); the
// table's size is limited; a corrupt file is set aside and its backup is used.

package namesrv

import (
	"bufio"
	"context"
	"errors"
	"io/fs"
	"maps"
	"sync"
	"sync/atomic"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
)

// kvTable is namespace -> key -> value. A published table is immutable.
type kvTable map[string]map[string]string

func (t kvTable) bytes() int {
	n := 0
	for namespace, pairs := range t {
		n += len(namespace)
		for k, v := range pairs {
			n += len(k) + len(v)
		}
	}
	return n
}

// kvStore holds the NameServer's key-value configuration in memory and persists it in kvConfig.json.
type kvStore struct {
	file *jsontable.File

	table   atomic.Pointer[kvTable] // the current key-value configuration; readers take no lock
	writing sync.Mutex              // serializes changes, including the file write
}

type kvFile struct {
	ConfigTable kvTable `json:"configTable"`
}

// openKV loads the table. If only the backup has it, the file is rewritten, because the Java NameServer does not read
// the backup.
func openKV(file *jsontable.File) (*kvStore, error) {
	kv := &kvStore{file: file}
	settings := kvTable{}
	err := file.Load(func(text []byte) error {
		var content kvFile
		err := fastjson.Unmarshal(text, &content)
		if err == nil && content.ConfigTable != nil {
			settings = content.ConfigTable
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	kv.table.Store(&settings)
	if text, err := vfs.ReadFile(file.FS, file.Path); len(text) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) && len(settings) > 0 {
		if err := kv.save(settings); err != nil {
			file.Log.Warn().Err(err).Msg("failed to restore the key-value config file from its backup; the next change rewrites it")
		}
	}
	return kv, nil
}

func (kv *kvStore) save(t kvTable) error {
	text, err := fastjson.Marshal(kvFile{ConfigTable: t})
	if err != nil {
		return err
	}
	return kv.file.Save(func(w *bufio.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

// change applies edit to one namespace, then saves and publishes the new table. edit gets a copy of the namespace's
// map, or nil if there is none.
func (kv *kvStore) change(namespace string, edit func(pairs map[string]string) map[string]string, maxBytes int) error {
	kv.writing.Lock()
	defer kv.writing.Unlock()
	next := maps.Clone(*kv.table.Load())
	pairs := edit(maps.Clone(next[namespace]))
	if pairs == nil {
		return nil
	}
	next[namespace] = pairs
	if size := next.bytes(); size > maxBytes {
		return protocol.Errorf(protocol.SystemError, "kv config would hold %d bytes, more than maxKvConfigBytes %d", size, maxBytes)
	}
	if err := kv.save(next); err != nil {
		return err
	}
	kv.table.Store(&next)
	return nil
}

func (kv *kvStore) get(namespace, key string) (string, bool) {
	v, ok := (*kv.table.Load())[namespace][key]
	return v, ok
}

// list returns a namespace's pairs, which the caller must not modify, or nil.
func (kv *kvStore) list(namespace string) map[string]string { return (*kv.table.Load())[namespace] }

func (s *Server) putKV(_ context.Context, c *remoting.Call, h *protocol.PutKVConfigHeader) (*protocol.Empty, error) {
	for _, name := range []string{"namespace", "key"} {
		if _, ok := c.Request().Field(name); !ok {
			return nil, protocol.Errorf(protocol.SystemError, "namespace or key is null")
		}
	}
	if _, ok := c.Request().Field("value"); !ok {
		return nil, protocol.Errorf(protocol.SystemError, "value is null")
	}
	return nil, s.kv.change(h.Namespace, func(pairs map[string]string) map[string]string {
		if pairs == nil {
			pairs = map[string]string{}
		}
		pairs[h.Key] = h.Value
		return pairs
	}, int(s.config().MaxKVConfigBytes))
}

func (s *Server) getKV(_ context.Context, _ *remoting.Call, h *protocol.GetKVConfigHeader) (*protocol.GetKVConfigResult, error) {
	value, ok := s.kv.get(h.Namespace, h.Key)
	if !ok {
		return &protocol.GetKVConfigResult{}, protocol.Errorf(protocol.QueryNotFound, "No config item, Namespace: %s Key: %s", h.Namespace, h.Key)
	}
	return &protocol.GetKVConfigResult{Value: &value}, nil
}

func (s *Server) deleteKV(_ context.Context, _ *remoting.Call, h *protocol.DeleteKVConfigHeader) (*protocol.Empty, error) {
	return nil, s.kv.change(h.Namespace, func(pairs map[string]string) map[string]string {
		delete(pairs, h.Key)
		return pairs
	}, int(s.config().MaxKVConfigBytes))
}

func (s *Server) listKV(_ context.Context, c *remoting.Call, h *protocol.KVListHeader) (*protocol.Empty, error) {
	pairs := s.kv.list(h.Namespace)
	if pairs == nil {
		return nil, protocol.Errorf(protocol.QueryNotFound, "No config item, Namespace: %s", h.Namespace)
	}
	return nil, c.SetJSONBody(protocol.KVTable{Table: pairs})
}
