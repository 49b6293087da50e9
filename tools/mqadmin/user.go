// SPDX-License-Identifier: Apache-2.0

// user.go: ACL 2.0 users: createUser, updateUser, deleteUser, getUser, listUser, copyUser. Java: the classes of
// tools.command.auth. Codes: 106, 3001, 3002, 3003, 3004, 3005.
// Deviation: passwords are never printed.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// brokerOrClusterOptions returns the mutually exclusive options -b and -c with the given help texts, followed by extra.
func brokerOrClusterOptions(broker, cluster string, extra ...option) []option {
	return append([]option{
		{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: broker},
		{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: cluster},
	}, extra...)
}

func createUserCommand() *command {
	return &command{name: "createUser", class: "CreateUserSubCommand", text: "Create user to cluster.", run: createUser,
		options: brokerOrClusterOptions("create user to which broker", "create user to which cluster", option{short: "u", long: "username", arg: true, required: true, text: "the username of user to create."},
			option{short: "p", long: "password", arg: true, required: true, text: "the password of user to create"},
			option{short: "t", long: "userType", arg: true, text: "the userType of user to create"}),
	}
}

func updateUserCommand() *command {
	return &command{name: "updateUser", class: "UpdateUserSubCommand", text: "Update user to cluster.", run: updateUser,
		options: brokerOrClusterOptions("update user to which broker", "update user to which cluster", option{short: "u", long: "username", arg: true, required: true, text: "the username of user to update."},
			option{short: "p", long: "password", arg: true, required: true, group: "what", text: "the password of user to update"},
			option{short: "t", long: "userType", arg: true, required: true, group: "what", text: "the userType of user to update"},
			option{short: "s", long: "userStatus", arg: true, required: true, group: "what", text: "the userStatus of user to update"}),
	}
}

func deleteUserCommand() *command {
	return &command{name: "deleteUser", class: "DeleteUserSubCommand", text: "Delete user from cluster.", run: deleteUser,
		options: brokerOrClusterOptions("delete user from which broker", "delete acl from which cluster", option{short: "u", long: "username", arg: true, required: true, text: "the username of user to delete."}),
	}
}

func getUserCommand() *command {
	return &command{name: "getUser", class: "GetUserSubCommand", text: "Get user from cluster.", run: getUser,
		options: brokerOrClusterOptions("get user for which broker", "get user for specified cluster", option{short: "u", long: "username", arg: true, text: "the username of user to get"}),
	}
}

func listUserCommand() *command {
	return &command{name: "listUser", class: "ListUserSubCommand", text: "List user from cluster.", run: listUser,
		options: brokerOrClusterOptions("list user for which broker", "list user for specified cluster", option{short: "f", long: "filter", arg: true, text: "the filter to list users"}),
	}
}

func copyUserCommand() *command {
	return &command{name: "copyUser", class: "CopyUsersSubCommand", text: "Copy user to cluster.", run: copyUser, options: []option{
		{short: "f", long: "fromBroker", arg: true, required: true, text: "the source broker that the users copy from"},
		{short: "t", long: "toBroker", arg: true, required: true, text: "the target broker that the users copy to"},
		{short: "u", long: "usernames", arg: true, text: "the username list of user to copy."},
	}}
}

// withBody builds a request with a header and a JSON body.
func withBody[T any](code int32, header T, body any) (*protocol.Command, error) {
	req := adminclient.Request(code, header)
	var err error
	req.Body, err = fastjson.Marshal(body)
	return req, err
}

// callUnnamed is like CallBroker, but its error omits the server's address, as Java's does for ACL and controller
// requests.
func (s *session) callUnnamed(addr string, req *protocol.Command) (*protocol.Command, error) {
	resp, err := s.Send(addr, req)
	if err == nil && resp.Code != protocol.Success {
		err = adminclient.BrokerFailure(resp, "")
	}
	return resp, err
}

// accountsAt sends a request for users or ACLs. The response body is a list, a single object, or empty.
func accountsAt[T any](s *session, addr string, req *protocol.Command) (all []T, err error) {
	resp, err := s.callUnnamed(addr, req)
	switch {
	case err != nil || len(resp.Body) == 0:
		return nil, err
	case resp.Body[0] == '[':
		err = fastjson.Unmarshal(resp.Body, &all)
	default:
		all = make([]T, 1)
		err = fastjson.Unmarshal(resp.Body, &all[0])
	}
	return all, err
}

func (s *session) userAt(addr, name string) ([]protocol.UserInfo, error) {
	return accountsAt[protocol.UserInfo](s, addr, adminclient.Request(protocol.AuthGetUser, protocol.UserHeader{Username: name}))
}

func createUser(s *session, o parsedOptions) error {
	user := protocol.UserInfo{Username: o.text("u"), Password: o.text("p"), UserType: o.text("t")}
	req, err := withBody(protocol.AuthCreateUser, protocol.UserHeader{Username: user.Username}, user)
	if err = cmp.Or(err, checkUserOptions(o)); err != nil {
		return err
	}
	return s.changeAccounts(o, accountChange{what: "create user", req: req, applied: func(addr string, rejection error) bool {
		if adminclient.ReasonOf(rejection) != "The user is existed" {
			return false
		}
		existing, _ := s.userAt(addr, user.Username) // if the user cannot be read, the rejection is reported
		return len(existing) == 1 && existing[0].Password == user.Password &&
			strings.EqualFold(existing[0].UserType, cmp.Or(user.UserType, "Normal")) && !strings.EqualFold(existing[0].UserStatus, "disable")
	}})
}

func updateUser(s *session, o parsedOptions) error {
	user := protocol.UserInfo{Username: o.text("u"), Password: o.text("p"), UserType: o.text("t"), UserStatus: o.text("s")}
	if user.Password == protocol.HiddenPassword {
		return errors.New("password can not be " + protocol.HiddenPassword + ", which is the placeholder for a hidden password")
	}
	req, err := withBody(protocol.AuthUpdateUser, protocol.UserHeader{Username: user.Username}, user)
	if err = cmp.Or(err, checkUserOptions(o)); err != nil {
		return err
	}
	return s.change(o, "update user", req)
}

func deleteUser(s *session, o parsedOptions) error {
	name := o.text("u")
	req := adminclient.Request(protocol.AuthDeleteUser, protocol.UserHeader{Username: name})
	return s.changeAccounts(o, accountChange{what: "delete user", req: req, preview: func(addr string) ([]string, error) {
		if existing, err := s.userAt(addr, name); err != nil || len(existing) > 0 {
			return nil, err
		}
		return []string{fmt.Sprintf("there is no user %q, so nothing was deleted; names are case-sensitive, and -u takes no User: prefix", name)}, nil
	}})
}

func getUser(s *session, o parsedOptions) error {
	users, _, err := findAccounts(s, o, adminclient.Request(protocol.AuthGetUser, protocol.UserHeader{Username: o.text("u")}), indexUsers)
	if err != nil {
		return err
	}
	return s.printUsers(users)
}

func listUser(s *session, o parsedOptions) error {
	users, addr, err := findAccounts(s, o, adminclient.Request(protocol.AuthListUser, protocol.UserFilterHeader{Filter: o.text("f")}), indexUsers)
	if err != nil {
		return err
	}
	err = s.printUsers(users)
	if len(users) > 0 && !o.has("b") {
		s.printf("get user from %s success.\n", addr)
	}
	return err
}

func (s *session) printUsers(users []protocol.UserInfo) error {
	const row = "%-16s  %-22s  %-22s  %-22s\n"
	if len(users) > 0 {
		s.printf(row, "#UserName", "#Password", "#UserType", "#UserStatus")
	}
	for i := range users {
		u := &users[i]
		u.Password = protocol.HiddenPassword
		s.printf(row, u.Username, u.Password, u.UserType, u.UserStatus)
	}
	return s.report(users)
}

// copied is the result of copyUser and copyAcl.
type copied struct {
	Copied []string `json:"copied"`
}

// accountsToCopy returns the users or ACLs named in a comma-separated list, or all of them if the list is empty.
func accountsToCopy[T any](s *session, from, list string, all *protocol.Command, one func(name string) *protocol.Command) (found []T, err error) {
	names := splitList(list)
	if len(names) == 0 {
		return accountsAt[T](s, from, all)
	}
	for _, name := range names {
		account, err := accountsAt[T](s, from, one(name))
		if err != nil {
			return nil, err
		}
		found = append(found, account...)
	}
	return found, nil
}

func copyUser(s *session, o parsedOptions) error {
	from, to := o.text("f"), o.text("t")
	get := func(name string) *protocol.Command {
		return adminclient.Request(protocol.AuthGetUser, protocol.UserHeader{Username: name})
	}
	users, err := accountsToCopy[protocol.UserInfo](s, from, o.text("u"), adminclient.Request(protocol.AuthListUser, protocol.UserFilterHeader{}), get)
	if err != nil {
		return err
	}
	var done copied
	for _, user := range users {
		if user.Password == protocol.HiddenPassword {
			return fmt.Errorf("%s does not show the password of %s: put the credentials of a Super user into $ROCKETMQ_HOME/conf/tools.yml", from, user.Username)
		}
		existing, err := s.userAt(to, user.Username)
		if err != nil {
			return err
		}
		code := protocol.AuthUpdateUser
		if len(existing) == 0 {
			code = protocol.AuthCreateUser
		}
		req, err := withBody(code, protocol.UserHeader{Username: user.Username}, user)
		if err == nil {
			_, err = s.callUnnamed(to, req)
		}
		if err != nil {
			return err
		}
		s.printf("copy user of %s from %s to %s success.\n", user.Username, from, to)
		done.Copied = append(done.Copied, user.Username)
	}
	return s.report(done)
}

// splitList splits a comma-separated list, trimming spaces and dropping empty items.
func splitList(text string) (names []string) {
	for name := range strings.SplitSeq(text, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}
