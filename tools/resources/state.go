// SPDX-License-Identifier: Apache-2.0

// state.go: reads a Broker's topics, groups and users, and exports those of several masters as one file.
// Codes: 21, 201, 3005, 3010.

package resources

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth/acl"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Broker is the master of a replica group.
type Broker struct {
	Cluster, Name string
	// Call sends a request. A response other than Success is an error.
	Call func(req *protocol.Command) (*protocol.Command, error)

	topics map[string]*protocol.TopicConfig // without system and static topics
	static map[string]fastjson.Raw
	groups map[string]*protocol.GroupConfig // without system groups
	users  acl.Table

	namespaces      map[string]protocol.NamespaceInfo
	lacksNamespaces bool // the Broker does not support them

	retriesStartOffsets bool // the last response to a change had rpc.ExtRetriesStartOffsets
}

func (b *Broker) get(code int32, into any) error {
	resp, err := b.Call(rpc.AsTool(protocol.NewRequest(code, &protocol.Empty{})))
	if err != nil || len(resp.Body) == 0 {
		return err
	}
	return fastjson.Unmarshal(resp.Body, into)
}

// Read reads the topics and groups.
func (b *Broker) Read() error {
	var topics protocol.TopicConfigTable
	var groups protocol.GroupConfigTable
	if err := b.get(protocol.GetAllTopicConfig, &topics); err != nil {
		return err
	}
	if err := b.get(protocol.GetAllSubscriptionGroupConfig, &groups); err != nil {
		return err
	}
	b.topics, b.static, b.groups = topics.TopicConfigTable, topics.TopicQueueMappingDetailMap, groups.SubscriptionGroupTable
	maps.DeleteFunc(b.topics, func(name string, t *protocol.TopicConfig) bool {
		_, static := b.static[name]
		return t == nil || static || IsSystemTopic(name, b.Cluster, b.Name) || message.ValidTopic(name) != nil
	})
	maps.DeleteFunc(b.groups, func(name string, g *protocol.GroupConfig) bool {
		return g == nil || IsSystemGroup(name) || message.ValidGroup(name) != nil
	})
	return nil
}

// ReadUsers reads the users and their policies. An Apache RocketMQ Broker without ACL 2.0 rejects that.
func (b *Broker) ReadUsers() error {
	var users []protocol.UserInfo
	var acls []protocol.ACLInfo
	if err := b.get(protocol.AuthListUser, &users); err != nil {
		return err
	}
	err := b.get(protocol.AuthListAcl, &acls)
	b.users = acl.NewTable(users, acls)
	maps.DeleteFunc(b.users, func(_ string, a acl.Account) bool { return a.User.Username == "" })
	return err
}

// Export returns one file for masters that have been read. Where they differ, it has the most queues and permissions of a
// topic, so that a drain does not spread, and a group's settings that are not the default, because an auto-created group has
// the defaults. Otherwise the first master decides.
func Export(masters []*Broker) *File {
	topics, groups, users := map[string]Topic{}, map[string]Group{}, map[string]User{}
	for _, b := range slices.Backward(masters) {
		for name, cfg := range b.topics {
			topics[name] = exportTopic(cfg, topics[name])
		}
		for name, cfg := range b.groups {
			groups[name] = exportGroup(cfg, groups[name])
		}
		for name, account := range b.users {
			users[name] = exportUser(account)
		}
	}
	f := &File{exportNamespaces(masters), sortedValues(topics), sortedValues(groups), sortedValues(users)}
	for i := range f.Topics {
		t := &f.Topics[i]
		if *t.Queues = max(*t.Queues, *t.WriteQueues, 1); *t.WriteQueues == *t.Queues {
			t.WriteQueues = nil
		}
		if *t.Perm == readWrite {
			t.Perm = nil
		}
		t.Type = t.Attributes[attribute.MessageType]
		delete(t.Attributes, attribute.MessageType)
	}
	return f
}

func exportTopic(cfg *protocol.TopicConfig, other Topic) Topic {
	zero := new(int32)
	return Topic{
		Name: cfg.TopicName, Attributes: merged(other.Attributes, cfg.Attributes), Perm: new((cfg.Perm | *cmp.Or(other.Perm, zero)) & maxPerm),
		Queues: new(max(cfg.ReadQueueNums, *cmp.Or(other.Queues, zero))), WriteQueues: new(max(cfg.WriteQueueNums, *cmp.Or(other.WriteQueues, zero))),
	}
}

// merged returns the attributes of both maps, with b's values for those in both.
func merged(a, b map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

func sortedValues[T any](byName map[string]T) (values []T) {
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		values = append(values, byName[name])
	}
	return values
}

// YAML returns the text of an exported file.
func (f *File) YAML() ([]byte, error) {
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(f), encoder.Close())
	return text.Bytes(), err
}

// differences lists changed settings for people, as "name old -> new".
type differences []string

func (d *differences) add(name string, old, next any) {
	if from, to := fmt.Sprint(old), fmt.Sprint(next); from != to {
		*d = append(*d, name+" "+cmp.Or(from, "unset")+" -> "+cmp.Or(to, "unset"))
	}
}

func (d differences) String() string { return strings.Join(d, ", ") }
