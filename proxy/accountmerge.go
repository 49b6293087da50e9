// SPDX-License-Identifier: Apache-2.0

// accountmerge.go: decides which users the Proxy accepts when the masters disagree. A master that was down has missed
// changes, and one that lost its store has no users, so the Proxy follows observed changes instead of any one master.

package proxy

import (
	"maps"
	"slices"

	"rocketd/internal/auth"
	"rocketd/internal/auth/acl"
)

const maxRememberedMasters = 1000

type masterAccounts struct {
	table acl.Table
	conn  uint64 // id of the connection to the master; it changes if the master restarts
}

// isBlank reports whether a master has only Super users without policies, as created by its configuration.
func (m masterAccounts) isBlank() bool {
	for _, account := range m.table {
		if account.User.UserType != auth.SuperUser || account.ACL != nil {
			return false
		}
	}
	return true
}

type accountMerger struct {
	view acl.Table                 // the users that the Proxy accepts; nil before the first merge
	last map[string]masterAccounts // last known accounts by broker name, also of masters that are down
}

// merge updates the view from the masters that responded, and returns the users on which they disagree.
func (m *accountMerger) merge(now map[string]masterAccounts) (differing []string) {
	known := map[string]masterAccounts{}
	if len(m.last) <= maxRememberedMasters {
		maps.Copy(known, m.last)
	}
	maps.Copy(known, now)
	if m.view == nil {
		m.view = firstView(now)
	} else {
		all, masters := tablesOf(known), slices.Sorted(maps.Keys(now))
		view := make(acl.Table, len(m.view))
		for _, user := range acl.Names(append(tablesOf(now), m.view)...) {
			account := all[0][user]
			if !acl.Agree(user, all...) {
				account = m.resolve(user, masters, now)
			}
			if account.User.Username != "" {
				view[user] = account
			}
		}
		m.view = view
	}
	m.last = known
	return acl.Differing(tablesOf(now)...)
}

// firstView returns the users on which all non-blank masters agree. For any other user it is unknown which master is
// stale, so that user is rejected until an administrator updates it.
func firstView(now map[string]masterAccounts) acl.Table {
	filled := maps.Clone(now)
	maps.DeleteFunc(filled, func(_ string, m masterAccounts) bool { return m.isBlank() })
	if len(filled) == 0 {
		filled = now
	}
	tables := tablesOf(filled)
	view := maps.Clone(tables[0])
	maps.DeleteFunc(view, func(user string, _ acl.Account) bool { return !acl.Agree(user, tables...) })
	return view
}

// resolve picks the account of a user on which the masters disagree. A change on a running, up-to-date master always
// wins. Any other change wins only if no master still has the current account, and never if its master lost its store.
func (m *accountMerger) resolve(user string, masters []string, now map[string]masterAccounts) acl.Account {
	present, changed, confirmed := m.view[user], m.view[user], false
	for _, name := range masters {
		before, seen := m.last[name]
		account, running := now[name].table[user], before.conn == now[name].conn
		switch {
		case account.Equal(present):
			confirmed = true
		case !seen || account.Equal(before.table[user]):
		case running && before.table[user].Equal(present):
			return account
		case running || !now[name].isBlank():
			changed = account
		}
	}
	if confirmed {
		return present
	}
	return changed
}

func tablesOf(masters map[string]masterAccounts) (tables []acl.Table) {
	for _, m := range masters {
		tables = append(tables, m.table)
	}
	return tables
}

func (m *accountMerger) accounts() *auth.Accounts {
	var c auth.Copy
	for _, account := range m.view {
		c.Users = append(c.Users, account.User)
		if account.ACL != nil {
			c.ACLs = append(c.ACLs, *account.ACL)
		}
	}
	return c.Accounts()
}
