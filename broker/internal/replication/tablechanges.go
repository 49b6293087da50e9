// SPDX-License-Identifier: Apache-2.0

// tablechanges.go: incremental replication of large topic and group tables. A slave adds the version that it has to its
// request for a table, and the master returns only the entries that have changed since. The master returns the whole
// table if it is small, if the version is too old or from before a restart, or if a static topic has changed. Java
// masters report no versions.

package replication

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
	"rocketd/remoting"
)

// The header fields of a request for the changes of a table.
const (
	changedSinceField = "changedSince" // the master's version of the table at the slave's last sync
	alsoNamesField    = "alsoNames"    // a JSON list of the entries that have changed on the slave since then
)

// maxAlsoNames limits alsoNamesField. A slave with more changes of its own fetches the whole table.
const maxAlsoNames = 100

// changesPrefix starts the body of a response with changes, which distinguishes it from a whole table.
const changesPrefix = `{"changes":`

// tableChanges is the body of a response with changes. Changes has the form of the whole table, with only the changed entries.
type tableChanges[Table any] struct {
	Changes Table    `json:"changes"`
	Deleted []string `json:"deleted"`
	Extra   bool     `json:"extra"` // Changes includes all tombstones, or the whole forbidden table
}

// changedSince returns a table's changes after the version that its Mark method returned, or nil if they are unknown.
func changedSince[T any](records *jsontable.Records[T], mark string) *jsontable.Changes[T] {
	text, _, _ := strings.Cut(mark, ".")
	counter, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil
	}
	return records.ChangedSince(counter)
}

// ServeChanges responds to a request for the topic or group table with only its changes, if that is possible.
func (m *Manager) ServeChanges(c *remoting.Call) (served bool, err error) {
	since, _ := c.Request().Field(changedSinceField)
	mark, sameRun := strings.CutPrefix(since, strconv.FormatInt(m.createdMs, 10)+"-")
	if !sameRun {
		return false, nil
	}
	var also []string
	if text, ok := c.Request().Field(alsoNamesField); ok {
		if err := fastjson.Unmarshal([]byte(text), &also); err != nil || len(also) > maxAlsoNames {
			return true, protocol.Errorf(protocol.SystemError, "%s must be a JSON list of at most %d names", alsoNamesField, maxAlsoNames)
		}
	}
	if c.Request().Code == protocol.GetAllSubscriptionGroupConfig {
		groups, deleted := requestedChanges(m.Groups.Records, mark, also)
		if groups == nil {
			return false, nil
		}
		changes := protocol.GroupConfigTable{DataVersion: groups.Version, SubscriptionGroupTable: groups.Entries}
		if groups.Extra {
			changes.ForbiddenTable = m.Groups.ForbiddenTable()
		}
		return true, c.SetJSONBody(tableChanges[protocol.GroupConfigTable]{changes, deleted, groups.Extra})
	}
	topics, deleted := requestedChanges(m.Topics.Records, mark, also)
	if topics == nil || len(m.Mappings.Details(topics.Entries)) > 0 {
		return false, nil
	}
	changes := protocol.TopicConfigTable{DataVersion: topics.Version, TopicConfigTable: topics.Entries}
	if topics.Extra {
		changes.RemovedTopics = m.Topics.Removed()
	}
	return true, c.SetJSONBody(tableChanges[protocol.TopicConfigTable]{changes, deleted, topics.Extra})
}

// requestedChanges returns the entries that have changed since mark or are listed in also, and the deleted ones apart.
func requestedChanges[T any](records *jsontable.Records[T], mark string, also []string) (changes *jsontable.Changes[T], deleted []string) {
	if changes = changedSince(records, mark); changes == nil {
		return nil, nil
	}
	for _, name := range also {
		changes.Entries[name], _ = records.Get(name)
	}
	for name, value := range changes.Entries {
		if value == nil {
			deleted = append(deleted, name)
			delete(changes.Entries, name)
		}
	}
	return changes, deleted
}

// changesRequest builds the request for a table. synced is the table's entry in syncState.synced.
func (n *node) changesRequest(code int32, synced string) *protocol.Command {
	req := tableRequest(code)
	master, own, _ := strings.Cut(synced, " ")
	switch {
	case master == "":
	case code == protocol.GetAllTopicConfig:
		requestChanges(req, master, changedSince(n.Topics.Records, own))
	case code == protocol.GetAllSubscriptionGroupConfig:
		requestChanges(req, master, changedSince(n.Groups.Records, own))
	}
	return req
}

// requestChanges also requests the entries in own, such as groups that a heartbeat has created on the slave, so that the
// result is the same as with the whole table.
func requestChanges[T any](req *protocol.Command, since string, own *jsontable.Changes[T]) {
	if own == nil || own.Extra || len(own.Entries) > maxAlsoNames {
		return
	}
	req.SetField(changedSinceField, since)
	if len(own.Entries) > 0 {
		names, _ := fastjson.Marshal(slices.Sorted(maps.Keys(own.Entries))) // strings cannot fail
		req.SetField(alsoNamesField, string(names))
	}
}

func isChanges(body []byte) bool {
	return string(body[:min(len(body), len(changesPrefix))]) == changesPrefix
}

func (n *node) applyTopicChanges(ctx context.Context, master string, body []byte) error {
	var response tableChanges[fastjson.Raw]
	if err := fastjson.Unmarshal(body, &response); err != nil {
		return err
	}
	topics, err := n.parseMasterTopics(ctx, master, response.Changes)
	if err != nil {
		return err
	}
	err = applyChanges(n.Topics.Records, topics.TopicConfigTable, response.Deleted)
	if err == nil { // none of these topics is static on the master
		err = n.Mappings.Delete(slices.AppendSeq(response.Deleted, maps.Keys(topics.TopicConfigTable))...)
	}
	if response.Extra {
		err = errors.Join(err, n.followTombstones(topics.RemovedTopics))
	}
	return err
}

func (n *node) applyGroupChanges(body []byte) error {
	var response tableChanges[protocol.GroupConfigTable]
	if err := fastjson.Unmarshal(body, &response); err != nil {
		return err
	}
	if err := applyChanges(n.Groups.Records, response.Changes.SubscriptionGroupTable, response.Deleted); err != nil || !response.Extra {
		return err
	}
	return n.Groups.FollowForbidden(response.Changes.ForbiddenTable)
}

func applyChanges[T any](records *jsontable.Records[T], entries map[string]*T, deleted []string) error {
	if records.Dirty() { // a failed write has left changes that Get does not show
		if err := records.Save(); err != nil {
			return err
		}
	}
	var changed []*T
	for name, want := range entries {
		if have, _ := records.Get(name); want != nil && !reflect.DeepEqual(have, want) {
			changed = append(changed, want)
		}
	}
	if err := records.Delete(deleted...); err != nil {
		return err
	}
	return records.PutAll(changed)
}
