// SPDX-License-Identifier: Apache-2.0

// records.go: namespaces.json, which says who owns or uses each plain name, and its replication.

package namespaces

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// upgradeKey names the record that says that the table lists all names that existed at the upgrade. No topic or group has an '@'.
const upgradeKey = "@upgrade"

// resource is a topic or a consumer group.
type resource struct {
	kind protocol.Resource
	name string
}

func (res resource) String() string {
	if res.kind == protocol.ResourceTopic {
		return "topic " + res.name
	}
	return "consumer group " + res.name
}

func (res resource) addTo(info *protocol.NamespaceInfo) {
	if res.kind == protocol.ResourceTopic {
		info.Topics = append(info.Topics, res.name)
	} else {
		info.Groups = append(info.Groups, res.name)
	}
}

// record has the topic and the group of one name. It is immutable.
type record struct {
	name   string
	Group  *use  `json:"group,omitempty"`
	TimeMs int64 `json:"time,omitempty"` // of the upgrade, or of the removal of the marker topic with this name
	Topic  *use  `json:"topic,omitempty"`
}

// use says who owns or uses a topic or group. It is immutable.
type use struct {
	Owner       string   `json:"owner,omitempty"`
	Preexisting bool     `json:"preexisting,omitempty"` // it existed at the upgrade, so only an adoption gives it an owner
	Users       []string `json:"users,omitempty"`       // the namespaces that have used a preexisting name
}

func (u *use) isOf(ns string) bool {
	return u != nil && (u.Owner == ns || (u.Owner == "" && slices.Contains(u.Users, ns)))
}

// hasUnknownUsers reports whether a name predates the upgrade, and no namespace has used it since. Its clients may be offline.
func (u *use) hasUnknownUsers() bool {
	return u != nil && u.Preexisting && u.Owner == "" && len(u.Users) == 0
}

func (u *use) ownedCount() int {
	if u == nil || u.Owner == "" {
		return 0
	}
	return 1
}

func (rec *record) of(kind protocol.Resource) *use {
	switch {
	case rec == nil:
		return nil
	case kind == protocol.ResourceTopic:
		return rec.Topic
	}
	return rec.Group
}

func (r *Registry) useOf(res resource) *use {
	rec, _ := r.records.Get(res.name)
	return rec.of(res.kind)
}

// usesInOrder yields the names that have an owner or a user.
func (r *Registry) usesInOrder() iter.Seq2[resource, *use] {
	all, _ := r.records.All()
	return func(yield func(resource, *use) bool) {
		for _, name := range slices.Sorted(maps.Keys(all)) {
			for _, kind := range [...]protocol.Resource{protocol.ResourceTopic, protocol.ResourceGroup} {
				if u := all[name].of(kind); u != nil && (u.Owner != "" || len(u.Users) > 0) && !yield(resource{kind, name}, u) {
					return
				}
			}
		}
	}
}

// namesOf returns the plain names that a namespace owns or uses.
func (r *Registry) namesOf(ns string) (names []resource) {
	for res, u := range r.usesInOrder() {
		if u.isOf(ns) {
			names = append(names, res)
		}
	}
	return names
}

// put saves changes, together with other records. A nil use removes the name. The caller holds mu.
func (r *Registry) put(changes map[resource]*use, others ...*record) error {
	changed, owned := map[string]*record{}, r.owned
	for res, u := range changes {
		rec := changed[res.name]
		if rec == nil {
			rec = &record{}
			if old, ok := r.records.Get(res.name); ok {
				*rec = *old
			}
			rec.name = strings.Clone(res.name)
			changed[rec.name] = rec
		}
		owned += u.ownedCount() - rec.of(res.kind).ownedCount()
		if res.kind == protocol.ResourceTopic {
			rec.Topic = u
		} else {
			rec.Group = u
		}
	}
	var unused []string
	for name, rec := range changed {
		if rec.Topic == nil && rec.Group == nil {
			unused = append(unused, name)
		} else {
			others = append(others, rec)
		}
	}
	err := cmp.Or(r.records.PutAll(others), r.records.Delete(unused...))
	if err == nil {
		r.owned = owned
	}
	return err
}

func (r *Registry) isUpgraded() bool {
	_, ok := r.records.Get(upgradeKey)
	return ok
}

// Lead runs when a master starts. The first master of this release records the topics and groups that exist.
func (r *Registry) Lead() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countOwned()
	if r.isUpgraded() {
		return
	}
	existing := map[resource]*use{}
	add := func(kind protocol.Resource, names iter.Seq[string]) {
		for name := range names {
			if res, ok := r.ownedAs(kind, name); ok && !message.IsRetryTopic(name) && r.useOf(res) == nil {
				existing[res] = &use{Preexisting: true}
			}
		}
	}
	topics, _ := r.deps.Topics.All()
	groups, _ := r.deps.Groups.All()
	add(protocol.ResourceTopic, maps.Keys(topics))
	add(protocol.ResourceGroup, maps.Keys(groups))
	if err := r.put(existing, &record{name: upgradeKey, TimeMs: r.deps.Clock.Now().UnixMilli()}); err != nil {
		r.deps.Log.Warn().Err(err).Msg("failed to save namespaces.json; until a retry succeeds, undeclared namespaces share all topics and groups")
	}
}

// countOwned requires mu.
func (r *Registry) countOwned() {
	r.owned = 0
	for _, u := range r.usesInOrder() {
		r.owned += u.ownedCount()
	}
}

// Release removes the owner of a deleted topic or group. A deleted group keeps its owner while a new group of that name could get its
// messages: while it has dead letters or a retry topic, for which retries may be waiting. popTopics returns the topics for which a group
// may have POP retry topics.
func (r *Registry) Release(kind protocol.Resource, name string, popTopics func(group string) []string) error {
	if kind == protocol.ResourceTopic && (message.IsRetryTopic(name) || message.IsDLQTopic(name)) {
		kind, name = protocol.ResourceGroup, strings.TrimPrefix(strings.TrimPrefix(name, message.RetryPrefix), message.DLQPrefix)
	}
	res := resource{kind, name}
	if r.useOf(res) == nil || (kind == protocol.ResourceGroup && r.groupRemains(name, popTopics)) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.put(map[resource]*use{res: nil})
}

func (r *Registry) groupRemains(group string, popTopics func(group string) []string) bool {
	remains := func(topic string) bool {
		_, exists := r.deps.Topics.Get(topic)
		return exists || r.deps.HasMessages(topic)
	}
	_, exists := r.deps.Groups.Get(group)
	return exists || remains(message.RetryTopic(group)) || r.deps.HasMessages(message.DLQTopic(group)) ||
		slices.ContainsFunc(popTopics(group), func(topic string) bool {
			return remains(message.PopRetryTopic(topic, group)) || remains(message.PopRetryTopicV2(topic, group))
		})
}

// Load reads namespaces.json.
func (r *Registry) Load() error { return r.records.Load() }

// Save retries a failed write, and writes the journal's changes to the file.
func (r *Registry) Save() error { return r.records.Save() }

// CloseJournal leaves all changes in the file.
func (r *Registry) CloseJournal() error { return r.records.CloseJournal() }

// Mark returns a version that changes whenever the table does.
func (r *Registry) Mark() string { return r.records.Mark() }

// recordTable is the body of a response to another Broker.
type recordTable struct {
	Markers []string           `json:"markers,omitempty"`
	Records map[string]*record `json:"namespaceTable"`
}

func parseRecords(body []byte) (table recordTable, err error) {
	err = fastjson.Unmarshal(body, &table)
	maps.DeleteFunc(table.Records, func(_ string, rec *record) bool { return rec == nil })
	for name, rec := range table.Records {
		rec.name = name
	}
	return table, err
}

// Backup returns the table for the archive, or nil while no namespace has used a plain name.
func (r *Registry) Backup() any {
	for range r.usesInOrder() {
		all, _ := r.records.All()
		return recordTable{Records: all}
	}
	return nil
}

// Follow replaces a slave's table with its master's.
func (r *Registry) Follow(body []byte) error {
	master, err := parseRecords(body)
	if err != nil {
		return err
	}
	return r.records.Follow(master.Records)
}

// FollowOlderMaster runs on a slave whose master keeps no such table. The upgrade is then still to come.
func (r *Registry) FollowOlderMaster() error { return r.records.Delete(upgradeKey) }

// Restore replaces a lost table with a slave's. It keeps the owners of the names that the slave does not know.
func (r *Registry) Restore(body []byte) error {
	slave, err := parseRecords(body)
	if err != nil || slave.Records[upgradeKey] == nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	newer := map[resource]*use{}
	for res, u := range r.usesInOrder() {
		if u.Owner != "" && slave.Records[res.name].of(res.kind) == nil {
			newer[res] = u
		}
	}
	defer r.countOwned()
	if err := r.records.Follow(slave.Records); err != nil {
		return err
	}
	return r.put(newer)
}

func sampled(log zerolog.Logger) zerolog.Logger {
	return log.Sample(&zerolog.BurstSampler{Burst: 5, Period: time.Minute})
}
