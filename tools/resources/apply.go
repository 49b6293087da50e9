// SPDX-License-Identifier: Apache-2.0

// apply.go: sends the planned changes. Many topics or groups share a request, because a Broker persists, replicates and
// registers its metadata after each one. Codes: 18, 225.

package resources

import (
	"errors"
	"fmt"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const (
	// minBatch keeps the changes of a routine edit in separate requests, and thus in separate lines of the audit log.
	minBatch = 20
	// maxBatch keeps a request short: for each new topic, a Broker queries the other Brokers for its consumer groups.
	maxBatch = 200
)

// Apply makes the changes in order, and calls done after each with the Broker's warning, if any. After a failure, also
// of done, it skips that Broker's remaining changes, which depend on the earlier ones.
func Apply(changes []Change, done func(c Change, warning string) error) (err error) {
	failed := map[*Broker]bool{}
	for len(changes) > 0 {
		batch := nextBatch(changes)
		changes = changes[len(batch):]
		if failed[batch[0].on] {
			continue
		}
		if failure := applyBatch(batch, done); failure != nil {
			err, failed[batch[0].on] = errors.Join(err, failure), true
		}
	}
	return err
}

// nextBatch returns the first change, and those after it that can share its request.
func nextBatch(changes []Change) []Change {
	changes = changes[:min(len(changes), maxBatch)]
	for i, c := range changes {
		if !c.canShareRequest() || c.on != changes[0].on || c.Kind != changes[0].Kind {
			return changes[:max(i, 1)]
		}
	}
	return changes
}

// canShareRequest is false for a new topic until a single request has shown that the Broker sets all start offsets of a list.
func (c Change) canShareRequest() bool {
	isNewTopic := c.Kind == KindTopic && c.Action == Create
	return c.entry != nil && (!isNewTopic || c.on.retriesStartOffsets)
}

// applyBatch falls back to single requests if the Broker rejects the list. Older versions of Apache RocketMQ have no
// list requests, and a single request shows which entry is at fault.
func applyBatch(batch []Change, done func(Change, string) error) error {
	applied, warning := false, ""
	if len(batch) >= minBatch {
		resp, err := sendList(batch)
		if _, rejected := errors.AsType[*protocol.Error](err); err != nil && !rejected && adminclient.CodeOf(err) < 0 {
			return batch[0].failure(err)
		}
		if applied = err == nil; applied {
			warning = strings.TrimPrefix(resp.Remark, rpc.UnsetRemark) // it names its topics, and goes with the first change
		}
	}
	for _, c := range batch {
		if !applied && c.request != nil {
			resp, err := c.on.Call(c.request)
			if err != nil {
				return c.failure(err)
			}
			warning = strings.TrimPrefix(resp.Remark, rpc.UnsetRemark)
			_, c.on.retriesStartOffsets = resp.Field(rpc.ExtRetriesStartOffsets)
		}
		if err := done(c, warning); err != nil {
			return err
		}
		warning = ""
	}
	return nil
}

func sendList(batch []Change) (_ *protocol.Command, err error) {
	var req *protocol.Command
	if batch[0].Kind == KindTopic {
		req = protocol.NewRequest(protocol.UpdateAndCreateTopicList, &protocol.Empty{})
		req.Body, err = fastjson.Marshal(protocol.CreateTopicList{TopicConfigList: listEntries[protocol.TopicConfig](batch)})
	} else {
		req = protocol.NewRequest(protocol.UpdateAndCreateSubscriptionGroupList, &protocol.Empty{})
		req.Body, err = fastjson.Marshal(protocol.GroupConfigList{GroupConfigList: listEntries[protocol.GroupConfig](batch)})
	}
	if err != nil {
		return nil, err
	}
	return batch[0].on.Call(req)
}

func listEntries[T any](batch []Change) (list []*T) {
	for _, c := range batch {
		list = append(list, c.entry.(*T))
	}
	return list
}

func (c Change) failure(err error) error {
	return fmt.Errorf("%s: failed to %s %s %s: %w", c.Broker, c.Action, c.Kind, c.Name, remark{err})
}
