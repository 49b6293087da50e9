// SPDX-License-Identifier: Apache-2.0

// remote.go: deduplicates a retry whose first attempt went to another Broker. When the Java 5.x client
// retries an asynchronous send, the request still names the first Broker, which is then queried for the message.

package dedup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/groupcommit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// ExtDurable is a header field of QUERY_MESSAGE. In a request it makes the response wait for the fsync and replication,
// as a send does. In the response it says which of them were awaited (groupcommit.For). Java ignores it.
const ExtDurable = "rocketdSafe"

var errLessDurable = errors.New("its flush or replication settings are weaker than this Broker's")

// triedElsewhere reports whether the send names another Broker that should be queried. A half message is always stored
// here, because the producer ends the transaction on this Broker.
func (d *Service) triedElsewhere(h *protocol.SendHeader, s *Send) bool {
	return h.BrokerName != "" && h.BrokerName != d.BrokerName && d.Config().QueryTimeout > 0 &&
		s.attempt.Sender == Client && !s.attempt.OneWay && s.single.Topic != message.HalfTopic
}

// queryFirstBroker fetches the records that the Broker of the first attempt has under the send's message ids. If it
// does not respond in time, the messages are stored here.
func (d *Service) queryFirstBroker(ctx context.Context, h *protocol.SendHeader, s *Send) {
	ctx, cancel := clockwork.WithTimeout(ctx, wallClock, d.Config().QueryTimeout)
	defer cancel()
	addr := d.MasterOf(ctx, h.Topic, h.BrokerName)
	if addr == "" {
		d.countUncertain(h, Peer)
		return
	}
	s.firstBroker, s.remote = h.BrokerName, make([][]*message.Message, s.messages())
	for i := range s.remote {
		var err error
		if s.remote[i], err = d.queryRecords(ctx, addr, s, i); err != nil {
			d.countUncertain(h, Peer)
			if d.warned.News("broker "+h.BrokerName, d.nowMs()) {
				d.Log.Warn().Err(err).Str("broker", h.BrokerName).Msg("deduplication failed to query the Broker that a producer tried first; the resent message is stored and may be a duplicate")
			}
		}
		if m, _ := s.message(i); len(s.remote[i]) != 1 || len(s.remote[i][0].Body) != len(m.Body) {
			return // the first Broker lacks this batch; stop, because more responses could take unbounded memory
		}
	}
}

// queryRecords returns the records that another Broker has under the id of the send's i-th message.
func (d *Service) queryRecords(ctx context.Context, addr string, s *Send, i int) (copies []*message.Message, err error) {
	m, key := s.message(i)
	if key == "" {
		return nil, nil
	}
	req := protocol.NewRequest(protocol.QueryMessage, &protocol.QueryMessageHeader{
		Topic: m.Topic, Key: key, MaxNum: 32, BeginTimestampMs: d.nowMs() - int64(s.attempt.Seconds+1)*1000, EndTimestampMs: math.MaxInt64,
	})
	req.SetField(protocol.ExtUniqueKeyQuery, "true")
	req.SetField(ExtDurable, "true")
	resp, err := d.Call(ctx, addr, req)
	if err != nil || resp.Code == protocol.QueryNotFound {
		return nil, err
	}
	if resp.Code != protocol.Success {
		return nil, fmt.Errorf("%s rejected QUERY_MESSAGE with code %d: %s", addr, resp.Code, resp.Remark)
	}
	text, _ := resp.Field(ExtDurable)
	if safe, _ := strconv.Atoi(text); d.Durability()&^groupcommit.For(safe) != 0 {
		return nil, errLessDurable
	}
	for body := resp.Body; len(body) > 0; {
		found := new(message.Message)
		if err := message.DecodeRecord(body, found); err != nil {
			return nil, fmt.Errorf("decoding the response of %s: %w", addr, err)
		}
		copies, body = append(copies, found), body[found.StoreSize:]
	}
	return copies, nil
}

// RemoteHolder returns the name of the other Broker that has already stored the send's first message, or "".
func (s *Send) RemoteHolder() string {
	if s.remote != nil && slices.Contains(s.remote[0], s.Results[0].First) {
		return s.firstBroker
	}
	return ""
}
