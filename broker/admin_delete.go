// SPDX-License-Identifier: Apache-2.0

// admin_delete.go: DELETE_SUBSCRIPTIONGROUP(207), DELETE_TOPIC_IN_BROKER(215). Java: AdminBrokerProcessor.
// Outcomes: Success, also for unknown names; 215: InvalidParameter for invalid names and for system topics, and
// IllegalOperation for a retry topic that a group pops (admin_sharedretry.go).
// Deviation: deleting a group's offsets also drops its in-flight POP messages and its POP retry topics; Java delivers them
// to a new group of the same name.

package broker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"rocketd/broker/internal/pop"
	"rocketd/broker/internal/registrar"
	"rocketd/broker/internal/statictopic"
	"rocketd/broker/internal/stats"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// deleter deletes topics and consumer groups, with their POP retry topics, from the metadata.
type deleter struct {
	cleaner     *queueCleaner
	retryTopics func() *pop.RetryTopics // created on first use, when the store is open

	topics    *metadata.Topics
	groups    *metadata.Groups
	offsets   *metadata.Offsets
	modes     *metadata.RequestModes
	static    *statictopic.Table
	stats     *stats.Stats
	registrar *registrar.Registrar

	config        func() *Config
	isSystemTopic func(topic string) bool
	putError      func(err error) error
	forgetFilters func(group string)
	release       func(kind protocol.Resource, name string, popTopics func(group string) []string) error
}

func (b *Broker) newDeleter(cleaner *queueCleaner) *deleter {
	return &deleter{
		cleaner: cleaner, retryTopics: sync.OnceValue(func() *pop.RetryTopics { return pop.NewRetryTopics(b.topics, b.store) }),
		topics: b.topics, groups: b.groups, offsets: b.offsets, modes: b.replication.Modes, static: b.static, stats: b.stats, registrar: b.registrar,
		config: b.Config, isSystemTopic: b.isSystemTopic, putError: b.putError, forgetFilters: b.subscriptions.Forget, release: b.namespaces.Release,
	}
}

func (d *deleter) deleteTopic(ctx context.Context, c *remoting.Call, req *protocol.DeleteTopicHeader) (*protocol.Empty, error) {
	if d.cleaner.isLightQueue(req.Topic) {
		if err := d.cleaner.removeQueues(req.Topic); err != nil {
			return nil, d.putError(err)
		}
		d.offsets.DeleteTopic(req.Topic)
		return nil, d.cleaner.saveDeletions()
	}
	// ValidTopic would reject POP retry topics, whose names may contain '+'.
	if !message.SafeName(req.Topic) {
		if _, exists := d.topics.Get(req.Topic); !exists && strings.TrimSpace(req.Topic) != "" {
			return nil, nil // succeed as for any unknown topic; the unsafe name must not reach the store
		}
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", message.ValidTopic(req.Topic))
	}
	if d.config().ValidateSystemTopicWhenUpdate && d.isSystemTopic(req.Topic) {
		return nil, systemTopicConflict(req.Topic)
	}
	if !rpc.FromTool(c.Request()) { // otherwise a user has named this very topic
		if err := d.checkNotPopped(req.Topic); err != nil {
			return nil, err
		}
	}
	toDelete := []string{req.Topic}
	for _, group := range d.retryTopics().Groups(req.Topic) {
		// A crash may have lost the offsets of a group, and a deleted group may have left its offsets.
		if _, known := d.groups.Records.Get(group); known || d.offsets.QueryAll(group, req.Topic) != nil {
			toDelete = append(toDelete, d.popRetryTopics(req.Topic, group)...)
		}
	}
	if err := d.removeTopics(toDelete); err != nil {
		return nil, err
	}
	d.registrar.Announce(ctx)
	if err := errors.Join(d.modes.DeleteTopic(req.Topic), d.cleaner.saveDeletions(), d.releaseOwner(protocol.ResourceTopic, req.Topic)); err != nil {
		return nil, err
	}
	if rpc.FromTool(c.Request()) {
		c.SetStatus(protocol.Success, "any delayed and scheduled messages of "+req.Topic+" are deleted too, even if the topic is created again")
	}
	return nil, nil
}

// deleteGroup deletes a consumer group and, with cleanOffset, its offsets. Connected members notice it at their next
// pull.
func (d *deleter) deleteGroup(ctx context.Context, c *remoting.Call, req *protocol.DeleteGroupHeader) (*protocol.Empty, error) {
	if err := errors.Join(d.cleaner.positions.DeleteGroup(req.GroupName), d.modes.DeleteGroup(req.GroupName)); err != nil {
		return nil, err
	}
	d.forgetFilters(req.GroupName)
	if !req.CleanOffset {
		return nil, d.releaseOwner(protocol.ResourceGroup, req.GroupName)
	}
	topics := d.offsets.TopicsOf(req.GroupName)
	err := d.cleaner.removeOffsets(c, req.GroupName, topics)
	d.stats.ForgetGroup(req.GroupName)
	var retry []string
	for _, topic := range d.retryTopics().Topics(req.GroupName) {
		_, consumed := slices.BinarySearch(topics, topic)
		if _, known := d.topics.Records.Get(topic); known || consumed { // a crash may have lost the group's offsets
			retry = append(retry, d.popRetryTopics(topic, req.GroupName)...)
		}
	}
	if len(retry) > 0 {
		if err := d.removeTopics(retry); err != nil {
			return nil, err
		}
		d.registrar.Announce(ctx)
	}
	return nil, errors.Join(err, d.cleaner.saveDeletions(), d.releaseOwner(protocol.ResourceGroup, req.GroupName))
}

func (d *deleter) releaseOwner(kind protocol.Resource, name string) error {
	return d.release(kind, name, func(group string) []string { return d.retryTopics().Topics(group) })
}

// popRetryTopics returns the existing POP retry topics of a topic and group that must be deleted along with either of
// them. It omits one that another group shares.
func (d *deleter) popRetryTopics(topic, group string) (names []string) {
	if !d.config().ClearRetryTopicWhenDeleteTopic {
		return nil
	}
	for _, name := range []string{message.PopRetryTopic(topic, group), message.PopRetryTopicV2(topic, group)} {
		_, exists := d.topics.Get(name)
		exists = exists || d.cleaner.store().HasQueues(name) // an earlier deletion has failed
		_, pushed := d.groups.Get(strings.TrimPrefix(name, message.RetryPrefix))
		if _, _, popped := d.popReader(name, group); exists && !pushed && !popped {
			names = append(names, name)
		}
	}
	return names
}

func (d *deleter) removeTopics(names []string) error {
	if err := d.topics.Delete(names...); err != nil {
		return err
	}
	var err error
	for _, name := range names {
		err = errors.Join(err, d.cleaner.removeQueues(name))
		d.stats.Forget(name)
	}
	return errors.Join(err, d.static.Delete(names...))
}
