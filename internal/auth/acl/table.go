// SPDX-License-Identifier: Apache-2.0

// Package acl compares the users and ACL policies of Brokers. Admin tools change them one Broker at a time, so masters
// can diverge.
package acl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/protocol"
)

// Account is a user with its policies. The zero value is a user that does not exist.
type Account struct {
	User protocol.UserInfo
	ACL  *protocol.ACLInfo // nil if the user has no policies

	entries string // the policy entries, sorted, for comparison
}

// Equal compares two accounts. It ignores the order of policy entries, and the passwords if either is masked.
func (a Account) Equal(b Account) bool {
	if a.User.Password == protocol.HiddenPassword || b.User.Password == protocol.HiddenPassword {
		a.User.Password, b.User.Password = "", ""
	}
	return a.User == b.User && a.entries == b.entries
}

// Table holds the accounts of one Broker by user name.
type Table map[string]Account

// NewTable indexes the responses to AUTH_LIST_USER and AUTH_LIST_ACL. Either may be nil.
func NewTable(users []protocol.UserInfo, acls []protocol.ACLInfo) Table {
	table := make(Table, len(users))
	for _, user := range users {
		table[user.Username] = Account{User: user}
	}
	for i := range acls {
		var entries []string
		for _, policy := range acls[i].Policies {
			for _, e := range policy.Entries {
				entries = append(entries, fmt.Sprintf("%q %q %q %q %q", policy.PolicyType, e.Resource, sorted(e.Actions), sorted(e.SourceIPs), e.Decision))
			}
		}
		name := strings.TrimPrefix(acls[i].Subject, "User:")
		table[name] = Account{User: table[name].User, ACL: &acls[i], entries: strings.Join(sorted(entries), "\n")}
	}
	return table
}

func sorted(words []string) []string { return slices.Sorted(slices.Values(words)) }

// Names returns the sorted names of the users in any of the tables.
func Names(tables ...Table) []string {
	var names []string
	for _, table := range tables {
		names = slices.AppendSeq(names, maps.Keys(table))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Agree reports whether a user is the same in all tables, or missing from all.
func Agree(name string, tables ...Table) bool {
	return !slices.ContainsFunc(tables, func(t Table) bool { return !t[name].Equal(tables[0][name]) })
}

// Differing returns the sorted names of the users on which the tables do not agree.
func Differing(tables ...Table) []string {
	return slices.DeleteFunc(Names(tables...), func(name string) bool { return Agree(name, tables...) })
}
