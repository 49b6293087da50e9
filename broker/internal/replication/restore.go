// SPDX-License-Identifier: Apache-2.0

// restore.go: a static master that has lost metadata files restores them from a slave: during startup if a slave
// responds, otherwise when the first one connects. Until then slaves replicate no metadata, so they keep theirs. A late
// restore merges, and removes nothing that clients have created since. The Java master starts with empty tables, and its
// slaves replicate those.

package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	restoreInterval  = time.Second // how often a running master with lost files checks for a slave
	findSlaveTimeout = 3 * time.Second
	// accountsRestoreTimeout is how long an account change waits for a running slave to reconnect.
	accountsRestoreTimeout = 30 * time.Second

	accountsRestoreAdvice = "give all Brokers the same innerClientAuthenticationCredentials; " +
		"or, to discard the lost users, stop the slaves, restart this master and create a user"
)

// RestoreMetadata restores a static master's lost metadata files from a slave. Call it after loading the metadata and
// before writing any. Slaves replicate the metadata anyway, and a Broker with lost files is never elected master.
func (m *Manager) RestoreMetadata(ctx context.Context) error {
	missing, earlier := m.Manifest.missing(m.maxOffset() > 0), m.Manifest.Lost()
	m.Manifest.forgetMissing()
	lost := m.Manifest.selectFiles(func(name string) bool { return slices.Contains(missing, name) || slices.Contains(earlier, name) })
	if m.MayFollowMaster() || len(lost) == 0 {
		m.Manifest.setLost(nil)
		return nil
	}
	m.Manifest.setLost(lost)
	if err := m.Manifest.Save(); err != nil { // record the loss before newly written files hide it
		return err
	}
	restored, err := m.restoreFromAnySlave(ctx, m.checkSameLog)
	lost = m.Manifest.Lost()
	switch {
	case restored:
	case ctx.Err() != nil:
		return fmt.Errorf("stopped before the lost metadata was restored from a slave: %w", ErrStopped)
	case len(missing) > 0:
		m.Log.Warn().Err(err).Strs("files", lost).Msg("metadata files are missing from this master's config directory and no slave could provide them; " +
			"the master starts without that metadata and will restore it when a slave connects")
	default:
		m.Log.Info().Err(err).Strs("files", lost).Msg("metadata files that this master lost before an earlier start have not been restored yet; the master will restore them when a slave connects")
	}
	return nil
}

// restoreWhenSlaveConnects restores lost metadata files as soon as a slave connects that was down during startup.
func (n *node) restoreWhenSlaveConnects(ctx context.Context) error {
	for logged := ""; len(n.Manifest.Lost()) > 0 && ctx.Err() == nil; {
		run.Sleep(ctx, n.Clock, restoreInterval)
		if len(n.ha.Slaves()) == 0 {
			continue
		}
		if _, err := n.restoreFromAnySlave(ctx, n.awaitReplicating); err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			n.Log.Warn().Err(err).Msg("this master failed to restore its lost metadata files from a slave; retrying. Metadata replication to the slaves is paused until the restore succeeds")
		}
	}
	return nil
}

// AwaitAccountsRestore waits for the restore of accounts from a running slave, which a new user on this master would cancel.
func (m *Manager) AwaitAccountsRestore(ctx context.Context) error {
	for start := m.Clock.Now(); m.accountsOnSlave.Load() && len(m.Manifest.Lost()) > 0; {
		if ctx.Err() != nil || m.Clock.Since(start) >= accountsRestoreTimeout {
			return protocol.Errorf(protocol.SystemBusy, "this master is still restoring its users from a slave: retry. If this persists while the slave runs, %s", accountsRestoreAdvice)
		}
		run.Sleep(ctx, m.Clock, restoreInterval)
	}
	return nil
}

// restoreFromAnySlave restores the lost files from the first slave that passes check.
func (n *node) restoreFromAnySlave(ctx context.Context, check func(ctx context.Context, addr string) error) (restored bool, err error) {
	findCtx, cancel := clockwork.WithTimeout(ctx, n.Clock, findSlaveTimeout)
	defer cancel()
	members, err := n.Cluster.AllMembers(findCtx)
	delete(members, n.cfg.BrokerID)
	for _, id := range slices.Sorted(maps.Keys(members)) {
		failed := check(ctx, members[id])
		if failed == nil {
			failed = n.restoreFrom(ctx, members[id])
		}
		if failed == nil {
			return true, nil
		}
		err = errors.Join(err, fmt.Errorf("%s: %w", members[id], failed))
	}
	return false, err
}

// checkSameLog rejects a slave whose metadata does not apply here: a new slave, or one with a different commit log.
func (n *node) checkSameLog(ctx context.Context, addr string) error {
	switch _, end, err := n.fetchLogRange(ctx, addr); {
	case err != nil:
		return err
	case end == 0 && n.maxOffset() > 0:
		return errors.New("the slave has no messages")
	case end > n.maxOffset() && n.store.Continued(): // the slave's consumer offsets could skip new messages
		return errors.New("the slave has more messages than this store ever had")
	}
	switch _, err := n.checkCommitLog(ctx, addr, nil); {
	case errors.Is(err, errDiverged), errors.Is(err, errGap): // replace these errors, whose advice is meant for a slave
		return errors.New("the slave has a different commit log")
	case errors.Is(err, errMasterBehind): // this master has lost messages; the slave's offsets are still safe to use
		return nil
	default:
		return err
	}
}

func (n *node) restoreFrom(ctx context.Context, addr string) error {
	if err := n.checkPeerName(ctx, addr); err != nil {
		return err
	}
	lost := n.Manifest.Lost()
	var accountsErr error
	for _, name := range lost {
		if err := n.mergeFile(ctx, addr, name); name == AccountsFile {
			accountsErr = err
		} else if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if accountsErr != nil { // a slave cannot dial back to a master that is starting, and the other files must not wait for that
		n.accountsOnSlave.Store(true)
		n.Manifest.setLost([]string{AccountsFile})
		return errors.Join(fmt.Errorf("%s: %w", AccountsFile, accountsErr), n.Manifest.Save())
	}
	n.Manifest.setLost(nil)
	n.Log.Warn().Str("slave", addr).Strs("files", lost).Msg("this master has restored the lost metadata files of its config directory from a slave")
	return n.Manifest.Save()
}

// mergeFile merges a slave's copy of a metadata file into this master's, and returns when the result is on disk.
func (n *node) mergeFile(ctx context.Context, addr, name string) error {
	switch name {
	case TopicsFile:
		return n.mergeTopics(ctx, addr)
	case MappingsFile:
		return n.mergeMappings(ctx, addr)
	case GroupsFile:
		return n.mergeGroups(ctx, addr)
	case ModesFile:
		return n.mergeModes(ctx, addr)
	case AccountsFile:
		return n.restoreAccounts(ctx, addr)
	case NamespacesFile:
		return n.mergeNamespaces(ctx, addr)
	case OffsetsFile:
		return n.mergeOffsets(ctx, addr)
	}
	return n.mergeProgress(ctx, addr, name)
}

// mergeTopics merges a slave's topics into this master's. The slave's configuration wins, because a send may have
// recreated the topic with defaults, but the number of queues is never reduced.
func (n *node) mergeTopics(ctx context.Context, addr string) error {
	var theirs protocol.TopicConfigTable
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllTopicConfig), &theirs); err != nil {
		return err
	}
	ours, _ := n.Topics.All()
	removed := map[string]int64{}
	maps.Copy(removed, theirs.RemovedTopics)
	deletedSince := map[string]bool{}
	for name, end := range n.Topics.Removed() {
		if end > removed[name] {
			removed[name], deletedSince[name] = end, true
		}
	}
	var merged []*protocol.TopicConfig
	for name, topic := range theirs.TopicConfigTable {
		if topic == nil || deletedSince[name] || len(ours) > 0 && n.IsSystemTopic(name) {
			continue
		}
		if own := ours[name]; own != nil {
			topic.ReadQueueNums, topic.WriteQueueNums = max(topic.ReadQueueNums, own.ReadQueueNums), max(topic.WriteQueueNums, own.WriteQueueNums)
		}
		merged = append(merged, topic)
	}
	defer n.Register()
	return errors.Join(n.Topics.PutAll(merged), n.Topics.FollowRemoved(removed))
}

func (n *node) mergeMappings(ctx context.Context, addr string) error {
	var theirs protocol.TopicConfigTable
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllTopicConfig), &theirs); err != nil {
		return err
	}
	defer n.Register()
	return n.Mappings.Restore(theirs.TopicQueueMappingDetailMap)
}

// mergeOffsets restores only the offsets that the master lacks. The slave's offset could skip messages if an admin has
// reset the master's, or if the topic was deleted after the slave replicated it.
func (n *node) mergeOffsets(ctx context.Context, addr string) error {
	isDeleted, err := n.deletedSinceSync(ctx, addr)
	if err != nil {
		return err
	}
	offsets, err := n.fetchOffsets(ctx, addr)
	if err != nil {
		return err
	}
	offsets.DeleteFunc(func(group, topic string, queueID int32) bool {
		_, known := n.Offsets.Query(group, topic, queueID)
		return known || isDeleted(topic)
	})
	n.Offsets.Advance(offsets)
	return n.Offsets.Save()
}

// deletedSinceSync returns a function that reports whether the slave at addr has missed this master's deletion of a topic.
func (n *node) deletedSinceSync(ctx context.Context, addr string) (func(topic string) bool, error) {
	var theirs protocol.TopicConfigTable
	err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllTopicConfig), &theirs)
	return func(topic string) bool {
		end, _ := n.Topics.Tombstone(topic)
		return end > theirs.RemovedTopics[topic]
	}, err
}

// mergeGroups merges a slave's consumer groups into this master's. It replaces a local group only if that has default
// settings, which means that it was auto-created and not configured by an admin.
func (n *node) mergeGroups(ctx context.Context, addr string) error {
	var theirs protocol.GroupConfigTable
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllSubscriptionGroupConfig), &theirs); err != nil {
		return err
	}
	var merged []*protocol.GroupConfig
	for name, group := range theirs.SubscriptionGroupTable {
		if own, known := n.Groups.Get(name); group != nil && (!known || reflect.DeepEqual(own.WithStart(nil), protocol.NewGroupConfig(name))) {
			merged = append(merged, group)
		}
	}
	if err := n.Groups.PutAll(merged); err != nil {
		return err
	}
	for group, topics := range theirs.ForbiddenTable {
		for topic, bits := range topics {
			if err := n.Groups.Forbid(group, topic, bits, true); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *node) mergeModes(ctx context.Context, addr string) error {
	var theirs protocol.RequestModes
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllMessageRequestMode), &theirs); rpc.Rejected(err, protocol.RequestCodeNotSupported) {
		return nil
	} else if err != nil {
		return err
	}
	for topic, groups := range theirs.MessageRequestModeMap {
		for group, mode := range groups {
			if _, known := n.Modes.Get(topic, group); known || mode == nil {
				continue
			}
			if err := n.Modes.Put(mode); err != nil {
				return err
			}
		}
	}
	return nil
}

// mergeProgress restores the progress in a lost file from a slave. After startup it does nothing, because the messages
// are already being redelivered.
func (n *node) mergeProgress(ctx context.Context, addr, file string) error {
	if n.Serving() {
		return nil
	}
	lost := slices.DeleteFunc(slices.Clone(n.features), func(f Feature) bool { return f.Progress == nil || f.Progress.File != file })
	snapshots, err := n.fetchSnapshots(ctx, addr, lost)
	if err != nil {
		return err
	}
	return errors.Join(lost.merge(snapshots), lost.Save())
}
