// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/auth/acl"
	"rocketd/protocol"
)

// polled parses poll results such as "a1:x,y b2:": master a lists users x and y over connection 1, and master b lists
// none over connection 2. "x=pw" sets a password.
func polled(text string) map[string]masterAccounts {
	masters := map[string]masterAccounts{}
	for word := range strings.FieldsSeq(text) {
		users := []protocol.UserInfo{{Username: "inner", UserType: auth.SuperUser}}
		for user := range strings.FieldsFuncSeq(word[3:], func(r rune) bool { return r == ',' }) {
			name, password, _ := strings.Cut(user, "=")
			users = append(users, protocol.UserInfo{Username: name, Password: password})
		}
		masters[word[:1]] = masterAccounts{acl.NewTable(users, nil), uint64(word[1])}
	}
	return masters
}

func TestMergeOfMastersThatDiffer(t *testing.T) {
	for name, rounds := range map[string][]string{
		"a change on one master":            {"a1:x b1:x > x", "a1:x b1:x,y > x,y", "a1: b1:x,y > y"},
		"a stale master returns":            {"a1:x b1:x > x", "b1: > ", "b1:y > y", "a2:x b1:y > y", "a2:x > y", "a2:x,z > y,z"},
		"a stale user is updated":           {"a1:x b1:x > x", "b1: > ", "a2:x b1: > ", "a2:x=new b1: > "},
		"a master returns empty":            {"a1:x b1:x > x", "a2: b1:x > x", "a2: > x", "a2:y b1:x,y > x,y"},
		"it returns empty and is alone":     {"a1:x b1:x > x", "a2: > x"},
		"it returns from a backup":          {"a1:x=new b1:x=new > x=new", "a2:x=old,y b1:x=new > x=new"},
		"a change right after a restart":    {"a1:x,y b1:x,y > x,y", "a2:y > y"},
		"the only master is the authority":  {"a1:x > x", "a2: > "},
		"a start with an empty master":      {"a1: b1:x > x"},
		"a start with masters that differ":  {"a1:x,z b1:y,z > z", "a1:x,z b1:y,z > z", "a1:y,z b1:y,z > y,z"},
		"a new master with different users": {"b1:x > x", "a1:y b1:x > x"},
	} {
		var m accountMerger
		for _, round := range rounds {
			masters, want, _ := strings.Cut(round, " > ")
			m.merge(polled(masters))
			var got []string
			for _, user := range slices.Sorted(maps.Keys(m.view)) {
				if user != "inner" {
					got = append(got, strings.TrimSuffix(user+"="+m.view[user].User.Password, "="))
				}
			}
			require.Equal(t, want, strings.Join(got, ","), "%s: %s", name, round)
		}
	}
}
