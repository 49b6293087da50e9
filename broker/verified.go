// SPDX-License-Identifier: Apache-2.0

// verified.go: reads messages for requests that name a commit log offset or a message id.

package broker

import (
	"errors"

	"rocketd/protocol/message"
	"rocketd/store"
)

// isMissing reports whether a read has found no record. The error for a damaged record goes to the client as it is.
func isMissing(err error) bool {
	_, damaged := errors.AsType[*store.DamagedError](err)
	return errors.Is(err, store.ErrNotFound) && !damaged
}

// verifiedMessage returns the message at a client-supplied commit log offset, after checking that a record starts
// there.
func (b *Broker) verifiedMessage(phyOffset int64) (*message.Message, error) {
	rec, err := b.store.VerifiedRecord(phyOffset)
	if err != nil {
		return nil, err
	}
	m := new(message.Message)
	if err := message.DecodeRecord(rec, m); err != nil {
		return nil, err
	}
	return m, nil
}
