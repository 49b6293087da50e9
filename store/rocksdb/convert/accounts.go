// SPDX-License-Identifier: Apache-2.0

// accounts.go: converts ACL 2.0 users and policies between Java's databases and accounts.json. Anything unknown is an
// error, because skipping a Deny would widen access. Java: LocalAuthenticationMetadataProvider,
// LocalAuthorizationMetadataProvider.

package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store/rocksdb"
)

const (
	usersDir     = "config/users"
	aclsDir      = "config/acls"
	accountsFile = "config/accounts.json"
	accountsKey  = "config/accounts.key"
	userPrefix   = "User:"
)

// enums has the values of Java's enumerations, which it stores as numbers from 1.
var enums = map[string][]string{
	"subjectType":     {"User"},
	"userType":        {"Super", "Normal"},
	"userStatus":      {"enable", "disable"},
	"policyType":      {"Custom", "Default"},
	"decision":        {"Allow", "Deny"},
	"action":          {"All", "Any", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List"},
	"resourceType":    {"*", "Cluster", "Namespace", "Topic", "Group"},
	"resourcePattern": {"any", "literal", "prefix"},
}

type javaUser struct {
	Password    string `json:"password,omitempty"`
	SubjectType int    `json:"subjectType"`
	UserStatus  int    `json:"userStatus,omitempty"`
	UserType    int    `json:"userType,omitempty"`
	Username    string `json:"username"`
}

type javaACL struct {
	Policies []javaPolicy `json:"policies"`
	Subject  javaUser     `json:"subject"`
}

type javaPolicy struct {
	Entries    []javaEntry `json:"entries"`
	PolicyType int         `json:"policyType"`
}

type javaEntry struct {
	Actions     []int            `json:"actions"`
	Decision    int              `json:"decision"`
	Environment *javaEnvironment `json:"environment,omitempty"`
	Resource    struct {
		Name    string `json:"resourceName,omitempty"`
		Pattern int    `json:"resourcePattern"`
		Type    int    `json:"resourceType"`
	} `json:"resource"`
}

type javaEnvironment struct {
	SourceIPs []string `json:"sourceIps"`
}

// translator translates users and policies, and keeps the first error.
type translator struct{ err error }

func (t *translator) name(enum string, code int) string {
	if code < 1 || code > len(enums[enum]) {
		t.err = cmp.Or(t.err, fmt.Errorf("unknown %s %d", enum, code))
		return ""
	}
	return enums[enum][code-1]
}

func (t *translator) code(enum, name string) int {
	i := slices.IndexFunc(enums[enum], func(known string) bool { return strings.EqualFold(known, name) })
	if i < 0 {
		t.err = cmp.Or(t.err, fmt.Errorf("unknown %s %q", enum, name))
	}
	return i + 1
}

func (t *translator) fromJava(acl javaACL) (policies []protocol.PolicyInfo) {
	for _, p := range acl.Policies {
		policy := protocol.PolicyInfo{PolicyType: t.name("policyType", p.PolicyType)}
		for _, e := range p.Entries {
			entry := protocol.PolicyEntry{Decision: t.name("decision", e.Decision), Resource: t.name("resourceType", e.Resource.Type)}
			switch pattern := t.name("resourcePattern", e.Resource.Pattern); {
			case entry.Resource == "*":
			case pattern == "any":
				entry.Resource += ":*"
			case pattern == "prefix":
				entry.Resource += ":" + e.Resource.Name + "*"
			default:
				entry.Resource += ":" + e.Resource.Name
			}
			for _, action := range e.Actions {
				entry.Actions = append(entry.Actions, t.name("action", action))
			}
			if e.Environment != nil {
				entry.SourceIPs = e.Environment.SourceIPs
			}
			policy.Entries = append(policy.Entries, entry)
		}
		policies = append(policies, policy)
	}
	return policies
}

func (t *translator) toJava(acl protocol.ACLInfo) javaACL {
	out := javaACL{Subject: javaUser{SubjectType: t.code("subjectType", "User"), Username: strings.TrimPrefix(acl.Subject, userPrefix)}}
	for _, p := range acl.Policies {
		policy := javaPolicy{PolicyType: t.code("policyType", cmp.Or(p.PolicyType, "Custom"))}
		for _, e := range p.Entries {
			kind, name, _ := strings.Cut(e.Resource, ":")
			pattern := "literal"
			if strings.HasSuffix(e.Resource, "*") {
				pattern = "prefix"
				if name, _, _ = strings.Cut(name, "*"); name == "" {
					pattern = "any"
				}
			}
			entry := javaEntry{Decision: t.code("decision", e.Decision)}
			entry.Resource.Name, entry.Resource.Pattern, entry.Resource.Type = name, t.code("resourcePattern", pattern), t.code("resourceType", kind)
			for _, action := range e.Actions {
				entry.Actions = append(entry.Actions, t.code("action", action))
			}
			if len(e.SourceIPs) > 0 {
				entry.Environment = &javaEnvironment{e.SourceIPs}
			}
			policy.Entries = append(policy.Entries, entry)
		}
		out.Policies = append(out.Policies, policy)
	}
	return out
}

// accountList is the layout of accounts.json.
type accountList struct {
	ACLs        []protocol.ACLInfo  `json:"acls"`
	Users       []protocol.UserInfo `json:"users"`
	UserDeleted bool                `json:"userDeleted"`
}

func (l *accountList) addUser(key, value []byte) error {
	var user javaUser
	if fastjson.Unmarshal(value, &user) != nil { // the error may quote the password
		return errLayout
	}
	var t translator
	l.Users = append(l.Users, protocol.UserInfo{
		Username: string(key), Password: user.Password,
		UserType:   t.name("userType", cmp.Or(user.UserType, t.code("userType", "Normal"))),
		UserStatus: t.name("userStatus", cmp.Or(user.UserStatus, t.code("userStatus", "enable"))),
	})
	return t.err
}

func (l *accountList) addACL(key, value []byte) error {
	var acl javaACL
	if fastjson.Unmarshal(value, &acl) != nil || !strings.HasPrefix(string(key), userPrefix) {
		return errLayout
	}
	var t translator
	l.ACLs = append(l.ACLs, protocol.ACLInfo{Subject: string(key), Policies: t.fromJava(acl)})
	return t.err
}

func convertAccounts(c *conversion) error {
	if slices.Contains(c.retired, usersDir) || !c.hasData(usersDir) && !c.hasData(aclsDir) {
		return nil
	}
	var list accountList
	err := c.scan(usersDir, rocksdb.Default, list.addUser)
	if err == nil && (c.isDatabase(aclsDir) || c.hasData(aclsDir)) {
		err = c.scan(aclsDir, rocksdb.Default, list.addACL)
	}
	if err != nil {
		return err
	}
	c.warn("Apache RocketMQ's database of users has clear-text passwords: delete it from %s once you have verified the migration", c.path(archiveDir))
	c.retire(usersDir, aclsDir, accountsKey)
	c.retireTable(accountsFile)
	list.UserDeleted = len(list.Users) == 0
	return c.stageAccounts(list)
}

// stageAccounts lets package auth encrypt the passwords. It works in memory, so that no clear text reaches the disk.
func (c *conversion) stageAccounts(list accountList) error {
	memory := vfs.NewMem()
	text, err := fastjson.Marshal(list)
	accounts := c.newAccounts(memory, "/"+accountsFile)
	if err := errors.Join(err, memory.MkdirAll("/config"), vfs.WriteFile(memory, accounts.Path, text), accounts.Load()); err != nil {
		return err
	}
	c.count(len(list.Users), "users")
	c.count(len(accounts.ACLs("", "")), "ACLs")
	accounts.Changed()
	if err := accounts.Save(); err != nil {
		return err
	}
	if text, err = vfs.ReadFile(memory, accounts.Path); err != nil {
		return err
	}
	if err := c.stage(accountsFile, text); err != nil || len(list.Users) == 0 {
		return err
	}
	key, err := vfs.ReadFile(memory, "/"+accountsKey)
	if err != nil {
		return err
	}
	private, err := c.FS.Open(c.stagedPath(accountsKey), vfs.Private)
	if err != nil {
		return err
	}
	return errors.Join(private.Close(), c.stage(accountsKey, key))
}

func (c *conversion) newAccounts(fsys vfs.FS, name string) *auth.Accounts {
	return auth.NewAccounts(&jsontable.File{Path: name, FS: fsys, Clock: c.Clock, Log: c.Log})
}

// exportAccounts replaces accounts.json with Java's databases, so that the store has only one copy of the users.
func exportAccounts(c *conversion) error {
	if c.hasData(usersDir) {
		return nil
	}
	accounts := c.newAccounts(c.FS, c.path(accountsFile))
	if err := accounts.Load(); err != nil || len(accounts.Users("")) == 0 {
		return err
	}
	var t translator
	encode := func(value any) []byte {
		text, err := fastjson.Marshal(value)
		t.err = cmp.Or(t.err, err)
		return text
	}
	users, acls := map[string][]byte{}, map[string][]byte{}
	for _, u := range accounts.Users("") {
		users[u.Username] = encode(javaUser{
			Username: u.Username, Password: u.Password, SubjectType: t.code("subjectType", "User"),
			UserType: t.code("userType", cmp.Or(u.UserType, "Normal")), UserStatus: t.code("userStatus", cmp.Or(u.UserStatus, "enable")),
		})
	}
	for _, acl := range accounts.ACLs("", "") {
		java := t.toJava(acl)
		acls[userPrefix+java.Subject.Username] = encode(java)
	}
	if t.err != nil {
		return fmt.Errorf("%s: %w", accounts.Path, t.err)
	}
	c.count(len(users), "users")
	c.count(len(acls), "ACLs")
	c.retire(accountsKey)
	c.retireTable(accountsFile)
	return errors.Join(
		rocksdb.Write(c.FS, c.stagedPath(usersDir), map[string]map[string][]byte{rocksdb.Default: users}),
		rocksdb.Write(c.FS, c.stagedPath(aclsDir), map[string]map[string][]byte{rocksdb.Default: acls}))
}
