// SPDX-License-Identifier: Apache-2.0

// snapshot.go: Raft snapshots that are one JSON value.

package raftnode

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"rocketd/compat/fastjson"
)

// JSONSnapshot returns a snapshot of state, which must not change afterwards.
func JSONSnapshot(state any) raft.FSMSnapshot { return jsonSnapshot{state} }

// ReadJSONSnapshot decodes what JSONSnapshot has persisted, and closes r.
func ReadJSONSnapshot(r io.ReadCloser, state any) error {
	text, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	return fastjson.Unmarshal(text, state)
}

type jsonSnapshot struct{ state any }

func (s jsonSnapshot) Persist(sink raft.SnapshotSink) error {
	text, err := fastjson.Marshal(s.state)
	if err == nil {
		_, err = sink.Write(text)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (jsonSnapshot) Release() {}
