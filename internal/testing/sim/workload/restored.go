// SPDX-License-Identifier: Apache-2.0

// Broadcasting consumers after the restore of a replica group, whose new messages reuse the offsets of lost ones.

package workload

import (
	"fmt"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

// reusedOffsets is the number of messages that the group has lost, and stores again after the restore.
const reusedOffsets = 3

// Restore has two consumers of the probe queue, which the backup knows. One has read the lost messages, and stays away until
// Check. The other has not, and pulls at once.
type Restore struct {
	client        *client
	queue         history.Queue
	late, current puller
	firstNew      int64 // other workloads may have sent earlier ones since the restore
}

// BeforeRestore introduces the consumers to the master whose store will be the backup.
func (c *Clients) BeforeRestore(broker, master string) (*Restore, error) {
	r := &Restore{client: c.operator, queue: history.Queue{Broker: broker, Topic: probeTopic},
		late: puller{group: "restore-late", broadcast: true}, current: puller{group: "restore-current", broadcast: true}}
	for _, p := range []*puller{&r.late, &r.current} {
		if err := r.insist(master, groupRequest(p.group, manyRetries, nil)).err(); err != nil {
			return nil, err
		}
		if err := r.join(master, p).err(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// AfterRestore sends the first messages to the probe queue of the restored master.
func (r *Restore) AfterRestore(master string) error {
	if err := r.join(master, &r.current).err(); err != nil { // this also replaces an old connection
		return err
	}
	for i := range reusedOffsets {
		sent := r.client.sendProbe(master, 1)
		if !sent.ok() {
			return sent.err()
		}
		if i == 0 {
			r.firstNew = sent.number("queueOffset")
		}
	}
	if resp := r.pull(master, &r.current, 0); !resp.ok() && resp.Code != protocol.PullOffsetMoved { // retention may have deleted offset 0
		return resp.err()
	}
	return nil
}

// Check fails unless the master rewinds the late consumer, and only that one.
func (r *Restore) Check(master string) error {
	stored := r.firstNew + reusedOffsets
	if late := r.pull(master, &r.late, stored); late.Code != protocol.PullRetryImmediately || late.number("nextBeginOffset") > r.firstNew {
		return fmt.Errorf("a consumer at offset %d skips the new messages from offset %d: %v", stored, r.firstNew, late)
	}
	if current := r.pull(master, &r.current, stored); current.number("nextBeginOffset") < stored {
		return fmt.Errorf("a consumer at offset %d repeats the new messages: %v", stored, current)
	}
	return nil
}

func (r *Restore) join(master string, p *puller) response {
	heartbeat := protocol.Heartbeat{ClientID: r.client.name, ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: p.group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting,
		SubscriptionDataSet: []protocol.SubscriptionData{p.subscription(probeTopic)},
	}}}
	return r.insist(master, jsonRequest(protocol.HeartBeat, heartbeat))
}

func (r *Restore) pull(master string, p *puller, offset int64) response {
	if resp := r.join(master, p); !resp.ok() {
		return resp
	}
	return r.client.call(master, p.request(r.queue, offset, 0))
}

func (r *Restore) insist(master string, req *protocol.Command) response {
	return r.client.retry(func() response { return r.client.call(master, req) })
}
