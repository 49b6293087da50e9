// SPDX-License-Identifier: Apache-2.0

// groupconfig.go: creates consumer groups in the target, and checks that their settings match those in the source.

package replicator

import (
	"context"
	"fmt"
	"reflect"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// groupConfig queries a group's settings. It returns nil for 4.x Brokers, which do not support the request. Most
// Brokers create a missing group when it is queried.
func (q *queueConn) groupConfig(ctx context.Context, group string) (*protocol.GroupConfig, error) {
	cfg := new(protocol.GroupConfig)
	err := q.callJSON(ctx, protocol.NewRequest(protocol.GetSubscriptionGroupConfig, &protocol.GetGroupConfigHeader{Group: group}), cfg)
	if rpc.Rejected(err, protocol.RequestCodeNotSupported, protocol.SubscriptionGroupNotExist) {
		return nil, nil
	}
	return cfg, err
}

func (sy *offsetSyncer) sourceConfig(ctx context.Context) (*protocol.GroupConfig, error) {
	source, err := sy.openSource(ctx)
	if err != nil {
		return nil, err
	}
	return source.groupConfig(ctx, sy.group)
}

// createGroup creates the group in the target with the source's settings, if it is missing. The group must have no
// offset in the queue: committing noOffset is the only request that detects a missing group without creating it.
func (sy *offsetSyncer) createGroup(ctx context.Context) error {
	resp, err := sy.target.call(ctx, sy.target.offsetRequest(sy.group, noOffset))
	if isIgnoredCommit(resp) {
		err = nil // the group exists
	}
	if !rpc.Rejected(err, protocol.SubscriptionGroupNotExist) {
		return err
	}
	srcCfg, err := sy.sourceConfig(ctx)
	if err != nil || srcCfg == nil {
		return err
	}
	cfg := protocol.NewGroupConfig(sy.group)
	cfg.ConsumeMessageOrderly, cfg.ConsumeBroadcastEnable, cfg.ConsumeTimeoutMinute = srcCfg.ConsumeMessageOrderly, srcCfg.ConsumeBroadcastEnable, srcCfg.ConsumeTimeoutMinute
	cfg.RetryMaxTimes, cfg.RetryQueueNums, cfg.GroupRetryPolicy = srcCfg.RetryMaxTimes, srcCfg.RetryQueueNums, srcCfg.GroupRetryPolicy
	if _, err = sy.target.callWithBody(ctx, protocol.UpdateAndCreateSubscriptionGroup, cfg); denied(err) {
		return nil // the Broker may still auto-create it with defaults; compareGroup reports the difference
	}
	return err
}

// compareGroup fails if the group would lose message ordering in the target, and returns warnings for other
// differences. The group must exist in both regions.
func (sy *offsetSyncer) compareGroup(ctx context.Context) (warnings []string, err error) {
	cfg := &sy.route.cfg
	from, err := sy.sourceConfig(ctx)
	if err != nil || from == nil {
		return nil, err
	}
	to, err := sy.target.groupConfig(ctx, sy.group)
	if err != nil || to == nil {
		return nil, err
	}
	differs := func(setting string, from, to any) string {
		return fmt.Sprintf("%s has %s=%v in %s and %v at %s of %s; mqadmin updateSubGroup --keep changes that", sy.group, setting, from, cfg.From, to, sy.target.Broker, cfg.To)
	}
	if from.ConsumeMessageOrderly && !to.ConsumeMessageOrderly {
		return nil, fmt.Errorf("order would be lost: %s", differs("consumeMessageOrderly", true, false))
	}
	if from.ConsumeMessageOrderly != to.ConsumeMessageOrderly {
		warnings = append(warnings, differs("consumeMessageOrderly", false, true))
	}
	if from.RetryMaxTimes != to.RetryMaxTimes {
		warnings = append(warnings, differs("retryMaxTimes", from.RetryMaxTimes, to.RetryMaxTimes))
	}
	if from.RetryQueueNums != to.RetryQueueNums {
		warnings = append(warnings, differs("retryQueueNums", from.RetryQueueNums, to.RetryQueueNums))
	}
	if !reflect.DeepEqual(from.GroupRetryPolicy, to.GroupRetryPolicy) {
		warnings = append(warnings, differs("groupRetryPolicy", "one policy", "another"))
	}
	return warnings, nil
}
