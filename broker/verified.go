// SPDX-License-Identifier: Apache-2.0

// verified.go: reads messages for requests that name a commit log offset or a message id.

package broker

import (
	"context"
	"errors"
	"time"

	"rocketd/internal/archive"
	"rocketd/internal/run"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// goSendBackWait exceeds the 3 s after which the Go client gives up a send back and consumes the message again itself.
const goSendBackWait = 4 * time.Second

// requestedMessage is verifiedMessage for a request. The Go client takes any response to a send back for a success, and would
// drop the message, so it gets no error from the archive before its timeout.
func (b *Broker) requestedMessage(c *remoting.Call, phyOffset int64) (*message.Message, error) {
	waits := c.Request().Code == protocol.ConsumerSendMsgBack && c.Request().Language == protocol.LangGo
	for start := b.clock.Now(); ; run.Sleep(context.Background(), b.clock, goSendBackWait/16) {
		m, err := b.verifiedMessage(phyOffset)
		if !waits || !errors.Is(err, archive.ErrUnavailable) || b.clock.Since(start) >= goSendBackWait {
			return m, err
		}
	}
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
