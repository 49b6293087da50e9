// SPDX-License-Identifier: Apache-2.0

// acl.go: ACL 2.0 policies: createAcl, updateAcl, deleteAcl, getAcl, listAcl, copyAcl. Java: the classes of
// tools.command.auth. Codes: 106, 3006, 3007, 3008, 3009, 3010.

package mqadmin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rocketd/internal/auth/acl"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func createACLCommand() *command {
	return &command{name: "createAcl", class: "CreateAclSubCommand", text: "Create acl to cluster.", run: func(s *session, o parsedOptions) error { return grant(s, o, protocol.AuthCreateAcl, "create acl") },
		options: brokerOrClusterOptions("create acl to which broker", "create acl to which cluster", policyOptions("create")...),
	}
}

func updateACLCommand() *command {
	return &command{name: "updateAcl", class: "UpdateAclSubCommand", text: "Update acl to cluster.", run: func(s *session, o parsedOptions) error { return grant(s, o, protocol.AuthUpdateAcl, "update acl") },
		options: brokerOrClusterOptions("update acl to which broker", "update acl to which cluster", policyOptions("update")...),
	}
}

func policyOptions(verb string) []option {
	return []option{
		{short: "s", long: "subject", arg: true, required: true, text: "the subject of acl to " + verb + "."},
		{short: "r", long: "resources", arg: true, required: true, text: "the resources of acl to " + verb},
		{short: "a", long: "actions", arg: true, required: true, text: "the actions of acl to " + verb},
		{short: "i", long: "sourceIp", arg: true, text: "the sourceIps of acl to " + verb},
		{short: "d", long: "decision", arg: true, required: true, text: "the decision of acl to " + verb},
	}
}

func deleteACLCommand() *command {
	return &command{name: "deleteAcl", class: "DeleteAclSubCommand", text: "Delete acl from cluster.", run: deleteACL,
		options: brokerOrClusterOptions("delete acl from which broker", "delete acl from which cluster", option{short: "s", long: "subject", arg: true, required: true, text: "the subject of acl to delete."},
			option{short: "r", long: "resources", arg: true, text: "the resources of acl to delete"}),
	}
}

func getACLCommand() *command {
	return &command{name: "getAcl", class: "GetAclSubCommand", text: "Get acl from cluster.", run: getACL,
		options: brokerOrClusterOptions("get acl for which broker", "get acl for specified cluster", option{short: "s", long: "subject", arg: true, text: "the subject of acl to get"}),
	}
}

func listACLCommand() *command {
	return &command{name: "listAcl", class: "ListAclSubCommand", text: "List acl from cluster.", run: listACL,
		options: brokerOrClusterOptions("list acl for which broker.", "list acl for specified cluster.", option{short: "s", long: "subject", arg: true, text: "the subject of acl to filter."},
			option{short: "r", long: "resource", arg: true, text: "the resource of acl to filter."}),
	}
}

func copyACLCommand() *command {
	return &command{name: "copyAcl", class: "CopyAclsSubCommand", text: "Copy acl to cluster.", run: copyACL, options: []option{
		{short: "f", long: "fromBroker", arg: true, required: true, text: "the source broker that the acls copy from"},
		{short: "t", long: "toBroker", arg: true, required: true, text: "the target broker that the acls copy to"},
		{short: "s", long: "subjects", arg: true, text: "the subject list of acl to copy."},
	}}
}

func grant(s *session, o parsedOptions, code int32, what string) error {
	info := protocol.ACLInfo{Subject: o.text("s"), Policies: make([]protocol.PolicyInfo, 1)}
	for _, resource := range splitList(o.text("r")) {
		info.Policies[0].Entries = append(info.Policies[0].Entries, protocol.PolicyEntry{
			Resource: resource, Actions: splitList(o.text("a")), SourceIPs: splitList(o.text("i")), Decision: o.text("d"),
		})
	}
	req, err := withBody(code, protocol.ACLHeader{Subject: info.Subject}, info)
	if err = cmp.Or(err, checkPolicyOptions(o)); err != nil {
		return err
	}
	return s.changeAccounts(o, accountChange{what: what, req: req, preview: func(addr string) (warnings []string, err error) {
		old, err := s.customEntries(addr, info.Subject)
		for _, entry := range info.Policies[0].Entries {
			for _, was := range old {
				if acl.SameResource(was.Resource, entry.Resource) && !strings.EqualFold(entryOptions(was), entryOptions(entry)) {
					warnings = append(warnings, fmt.Sprintf("the entry of %s for %s was replaced; it had %s", info.Subject, was.Resource, entryOptions(was)))
				}
			}
		}
		return warnings, err
	}})
}

// customEntries returns a subject's custom policy entries, which createAcl, updateAcl and deleteAcl -r can change.
func (s *session) customEntries(addr, subject string) (entries []protocol.PolicyEntry, err error) {
	acls, err := accountsAt[protocol.ACLInfo](s, addr, adminclient.Request(protocol.AuthGetAcl, protocol.ACLHeader{Subject: subject}))
	for _, info := range acls {
		for _, policy := range info.Policies {
			if !strings.EqualFold(policy.PolicyType, "Default") {
				entries = append(entries, policy.Entries...)
			}
		}
	}
	return entries, err
}

// entryOptions returns the command-line options that would create a policy entry.
func entryOptions(e protocol.PolicyEntry) string {
	text := "-a " + strings.Join(e.Actions, ",") + " -d " + e.Decision
	if len(e.SourceIPs) > 0 {
		text += " -i " + strings.Join(e.SourceIPs, ",")
	}
	return text
}

func deleteACL(s *session, o parsedOptions) error {
	subject, resource := o.text("s"), o.text("r")
	err := checkSubject(subject)
	if resource != "" {
		err = cmp.Or(err, acl.CheckResourceKind(resource))
	}
	if err != nil {
		return err
	}
	return s.changeAccounts(o, accountChange{
		what: "delete acl", req: adminclient.Request(protocol.AuthDeleteAcl, protocol.ACLHeader{Subject: subject, Resource: resource}),
		applied: func(_ string, rejection error) bool {
			return adminclient.ReasonOf(rejection) == "The acl is not exist."
		},
		preview: func(addr string) ([]string, error) {
			old, err := s.customEntries(addr, subject)
			if err != nil || slices.ContainsFunc(old, func(e protocol.PolicyEntry) bool { return resource == "" || acl.SameResource(e.Resource, resource) }) {
				return nil, err
			}
			return []string{fmt.Sprintf("%s had no custom entry for %s", subject, cmp.Or(resource, "any resource"))}, nil
		},
	})
}

func getACL(s *session, o parsedOptions) error {
	return findACLs(s, o, adminclient.Request(protocol.AuthGetAcl, protocol.ACLHeader{Subject: o.text("s")}))
}

func listACL(s *session, o parsedOptions) error {
	return findACLs(s, o, adminclient.Request(protocol.AuthListAcl, protocol.ACLFilterHeader{SubjectFilter: o.text("s"), ResourceFilter: o.text("r")}))
}

func findACLs(s *session, o parsedOptions, req *protocol.Command) error {
	acls, _, err := findAccounts(s, o, req, indexACLs)
	if err != nil {
		return err
	}
	return s.printACLs(acls)
}

func (s *session) printACLs(acls []protocol.ACLInfo) error {
	const row = "%-16s  %-10s  %-22s  %-20s  %-24s  %-10s\n"
	if len(acls) > 0 {
		s.printf(row, "#Subject", "#PolicyType", "#Resource", "#Actions", "#SourceIp", "#Decision")
	}
	for _, info := range acls {
		for _, policy := range info.Policies {
			for _, e := range policy.Entries {
				s.printf(row, info.Subject, policy.PolicyType, e.Resource, javaList(e.Actions), javaList(e.SourceIPs), e.Decision)
			}
		}
	}
	return s.report(acls)
}

// javaList formats a list like Java's List.toString, or as "null" if it is empty.
func javaList(words []string) string {
	if len(words) == 0 {
		return "null"
	}
	return "[" + strings.Join(words, ", ") + "]"
}

func copyACL(s *session, o parsedOptions) error {
	from, to := o.text("f"), o.text("t")
	acls, err := accountsToCopy[protocol.ACLInfo](s, from, o.text("s"), adminclient.Request(protocol.AuthListAcl, protocol.ACLFilterHeader{}), func(subject string) *protocol.Command {
		return adminclient.Request(protocol.AuthGetAcl, protocol.ACLHeader{Subject: subject})
	})
	if err != nil {
		return err
	}
	var done copied
	for _, info := range acls {
		req, err := withBody(protocol.AuthUpdateAcl, protocol.ACLHeader{Subject: info.Subject}, info)
		if err == nil {
			_, err = s.callUnnamed(to, req)
		}
		if err != nil {
			return err
		}
		s.printf("copy acl of %s from %s to %s success.\n", info.Subject, from, to)
		done.Copied = append(done.Copied, info.Subject)
	}
	return s.report(done)
}
