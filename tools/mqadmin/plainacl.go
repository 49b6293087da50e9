// SPDX-License-Identifier: Apache-2.0

// plainacl.go: ACL 1.0 (plain_acl.yml) accounts: updateAclConfig, deleteAclConfig, updateGlobalWhiteAddr,
// clusterAclConfigVersion, getAclConfig, and rocketd's migrateAclConfig. Java 4.9: the classes of tools.command.acl.
// Codes: 50 to 54, 106, 3001, 3004, 3006, 3009.
// Deviation: secrets are never printed.

package mqadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/internal/auth/plain"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// plainACLCommands returns the ACL 1.0 commands. They are not in the command list, which is that of 5.x.
func plainACLCommands() []*command {
	where := func(extra ...option) []option {
		return brokerOrClusterOptions("the broker's address", "the cluster, for all of its brokers", extra...)
	}
	key := option{short: "a", long: "accessKey", arg: true, required: true, text: "the account's access key"}
	return []*command{
		{name: "updateAclConfig", class: "UpdateAccessConfigSubCommand", run: updateACLConfig, options: where(key,
			option{short: "s", long: "secretKey", arg: true, required: true, text: "the account's secret key"},
			option{short: "w", long: "whiteRemoteAddress", arg: true, text: "IP whitelist: addresses that need no signature"},
			option{short: "i", long: "defaultTopicPerm", arg: true, text: "permission for other topics: DENY, PUB, SUB or PUB|SUB"},
			option{short: "u", long: "defaultGroupPerm", arg: true, text: "permission for other groups: DENY or SUB"},
			option{short: "t", long: "topicPerms", arg: true, text: "topic permissions, such as orders=PUB,bills=SUB"},
			option{short: "g", long: "groupPerms", arg: true, text: "group permissions, such as billing=SUB,audit=DENY"},
			option{short: "m", long: "admin", arg: true, text: "true for an admin account; default: false"})},
		{name: "deleteAclConfig", class: "DeleteAccessConfigSubCommand", run: deleteACLConfig, options: where(key)},
		{name: "deleteAccessConfig", class: "DeleteAccessConfigSubCommand", run: deleteACLConfig, options: where(key)},
		{name: "updateGlobalWhiteAddr", class: "UpdateGlobalWhiteAddrSubCommand", run: updateGlobalWhiteAddr, options: where(
			option{short: "g", long: "globalWhiteRemoteAddresses", arg: true, required: true, text: "global IP whitelist, such as 10.0.1.*,10.0.2.7"},
			option{short: "p", long: "aclFileFullPath", arg: true, text: "the ACL file on the broker, if it is not plain_acl.yml"})},
		{name: "clusterAclConfigVersion", class: "ClusterAclConfigVersionListSubCommand", run: clusterACLConfigVersion, options: where()},
		{name: "getAclConfig", class: "GetAccessConfigSubCommand", run: getACLConfig, options: where()},
		{name: "getAccessConfigSubCommand", class: "GetAccessConfigSubCommand", run: getACLConfig, options: where()},
		{name: "migrateAclConfig", class: "MigrateAclConfigSubCommand", run: migrateACLConfig, options: where(
			option{short: "f", long: "fromBroker", arg: true, text: "the broker to read the accounts from; default: each broker migrates its own"})},
	}
}

func updateACLConfig(s *session, o parsedOptions) error {
	ifGiven := func(key string) *string {
		if !o.has(key) {
			return nil
		}
		return new(o.text(key))
	}
	if err := checkEnum("value of -m", o.text("m"), "true", "false"); err != nil {
		return err
	}
	return s.change(o, "create or update plain access config", adminclient.Request(protocol.UpdateAndCreateAclConfig, protocol.PlainAccountHeader{
		AccessKey: o.text("a"), SecretKey: o.text("s"), Admin: compat.ParseBool(o.text("m")), WhiteRemoteAddress: ifGiven("w"),
		DefaultTopicPerm: o.text("i"), DefaultGroupPerm: o.text("u"), TopicPerms: ifGiven("t"), GroupPerms: ifGiven("g"),
	}))
}

func updateGlobalWhiteAddr(s *session, o parsedOptions) error {
	return s.change(o, "update global white remote addresses",
		adminclient.Request(protocol.UpdateGlobalWhiteAddrsConfig, protocol.WhiteAddrsHeader{GlobalWhiteAddrs: o.text("g"), File: o.text("p")}))
}

// brokerOr returns the Broker of -b, or the Brokers that ofCluster returns for -c.
func brokerOr(o parsedOptions, ofCluster func(name string) ([]string, error)) ([]string, error) {
	if o.has("b") {
		return []string{o.text("b")}, nil
	}
	return ofCluster(o.text("c"))
}

func deleteACLConfig(s *session, o parsedOptions) error {
	addrs, err := brokerOr(o, s.accountBrokers)
	if err != nil {
		return err
	}
	if err := s.eachBroker(addrs, func(addr string) error {
		if _, err := s.callUnnamed(addr, adminclient.Request(protocol.DeleteAclConfig, protocol.AccessKeyHeader{AccessKey: o.text("a")})); err != nil {
			return err
		}
		s.printf("delete plain access config account from %s success.\n", addr)
		return nil
	}); err != nil {
		return err
	}
	s.printf("account's accesskey is:%s\n", o.text("a"))
	return s.report(changedBrokers{Brokers: addrs})
}

func clusterACLConfigVersion(s *session, o parsedOptions) error {
	const row = "%-16s  %-22s  %-22s  %-20s  %-22v  %-22s\n"
	addrs, err := brokerOr(o, s.masters)
	if err != nil {
		return err
	}
	scope := "broker"
	if !o.has("b") {
		scope = "cluster"
		s.printf(row, "#Cluster Name", "#Broker Name", "#Broker Addr", "#AclFilePath", "#AclConfigVersionNum", "#AclLastUpdateTime")
	}
	byBroker := map[string]map[string]protocol.PlainVersion{}
	for _, addr := range addrs {
		var h protocol.PlainVersionsResult
		var files map[string]protocol.PlainVersion
		resp, err := s.callUnnamed(addr, adminclient.Request(protocol.GetBrokerClusterAclInfo, protocol.Empty{}))
		if err == nil {
			err = protocol.CodecOf[protocol.PlainVersionsResult]("rmq").Decode(resp.Fields, &h)
		}
		if err == nil { // Brokers older than 4.9.3 have a single ACL file
			err = fastjson.Unmarshal([]byte(cmp.Or(h.AllVersions, `{"plain_acl.yml":`+h.Version+`}`)), &files)
		}
		if err != nil {
			return err
		}
		for _, path := range slices.Sorted(maps.Keys(files)) {
			s.printf(row, h.ClusterName, h.BrokerName, h.BrokerAddr, path, files[path].Counter, formatTime(files[path].TimestampMs, time.DateTime))
		}
		byBroker[addr] = files
	}
	s.printf("get %s's plain access config version success.\n", scope)
	return s.report(byBroker)
}

func (s *session) plainACL(addr string) (acl protocol.PlainACL, err error) {
	resp, err := s.callUnnamed(addr, adminclient.Request(protocol.GetBrokerClusterAclConfig, protocol.Empty{}))
	if err == nil {
		err = fastjson.Unmarshal(resp.Body, &acl)
	}
	return acl, err
}

func getACLConfig(s *session, o parsedOptions) error {
	addrs, err := brokerOr(o, s.masters)
	if err != nil {
		return err
	}
	listed := func(entries []string) string {
		if entries == nil {
			return ""
		}
		return "[" + strings.Join(entries, ", ") + "]"
	}
	byBroker := map[string]protocol.PlainACL{}
	for _, addr := range addrs {
		acl, err := s.plainACL(addr)
		if err != nil {
			return err
		}
		s.printf("\nglobalWhiteRemoteAddresses: %s\n\naccounts:\n", listed(acl.GlobalWhiteAddrs))
		for i := range acl.Accounts {
			a := &acl.Accounts[i]
			a.SecretKey = protocol.HiddenPassword
			for _, line := range [][2]any{
				{"accessKey", a.AccessKey}, {"secretKey", a.SecretKey}, {"whiteRemoteAddress", a.WhiteRemoteAddress}, {"admin", a.Admin},
				{"defaultTopicPerm", a.DefaultTopicPerm}, {"defaultGroupPerm", a.DefaultGroupPerm},
				{"topicPerms", listed(a.TopicPerms)}, {"groupPerms", listed(a.GroupPerms)},
			} {
				s.printf("  %-18s: %v\n", line[0], line[1])
			}
			s.printf("\n")
		}
		byBroker[addr] = acl
	}
	return s.report(byBroker)
}

// migration is one Broker's result of migrateAclConfig.
type migration struct {
	Migrated   []string `json:"migrated,omitempty"`
	Existing   []string `json:"existing,omitempty"`
	WhiteAddrs []string `json:"whiteAddressesLeftOut,omitempty"`
}

// migrateACLConfig converts ACL 1.0 accounts to ACL 2.0 users. It writes only to masters; slaves replicate the users.
func migrateACLConfig(s *session, o parsedOptions) error {
	addrs, err := brokerOr(o, s.masters)
	if err != nil {
		return err
	}
	byBroker := map[string]migration{}
	if err := s.eachBroker(addrs, func(addr string) error {
		acl, err := s.plainACL(cmp.Or(o.text("f"), addr))
		if err != nil {
			return err
		}
		done := migration{WhiteAddrs: plain.WhitePatterns(acl)}
		for _, account := range acl.Accounts {
			switch created, err := s.migrateAccount(addr, account); {
			case err != nil:
				return err
			case created:
				s.printf("migrate account %s to %s success.\n", account.AccessKey, addr)
				done.Migrated = append(done.Migrated, account.AccessKey)
			default:
				s.printf("user %s exists at %s, and stays as it is.\n", account.AccessKey, addr)
				done.Existing = append(done.Existing, account.AccessKey)
			}
		}
		if len(done.WhiteAddrs) > 0 {
			s.printf("IP whitelists are not migrated, so their clients need credentials: %s\n", strings.Join(done.WhiteAddrs, " "))
		}
		byBroker[addr] = done
		return nil
	}); err != nil {
		return err
	}
	return s.report(byBroker)
}

// migrateAccount creates a user and its policies. It also adds the policies if an interrupted run created only the
// user.
func (s *session) migrateAccount(addr string, source protocol.PlainAccount) (created bool, err error) {
	if source.SecretKey == protocol.HiddenPassword {
		return false, fmt.Errorf("only an admin can read the secret key of %s: put an admin's credentials into $ROCKETMQ_HOME/conf/tools.yml", source.AccessKey)
	}
	account, err := plain.NewAccount(source)
	if err != nil {
		return false, err
	}
	create := func(req *protocol.Command, err error) error {
		if err == nil {
			_, err = s.callUnnamed(addr, req)
		}
		return err
	}
	user, acl := account.User(), account.Policies()
	name := protocol.UserHeader{Username: user.Username}
	existing, err := accountsAt[protocol.UserInfo](s, addr, adminclient.Request(protocol.AuthGetUser, name))
	if created = err == nil && len(existing) == 0; created {
		err = create(withBody(protocol.AuthCreateUser, name, user))
	}
	if err != nil || acl == nil || !created && existing[0] != user {
		return created, err
	}
	subject := protocol.ACLHeader{Subject: acl.Subject}
	if policies, err := accountsAt[protocol.ACLInfo](s, addr, adminclient.Request(protocol.AuthGetAcl, subject)); err != nil || len(policies) > 0 {
		return created, err
	}
	return true, create(withBody(protocol.AuthCreateAcl, subject, acl))
}
