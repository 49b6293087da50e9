// SPDX-License-Identifier: Apache-2.0

// denials.go: why access control rejects a client, and the remedy.

package doctor

import (
	"cmp"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

// variant distinguishes the rejections of one cause that need different remedies.
func (r rejection) variant() string {
	return strings.TrimSpace(strings.Join([]string{r.Cause, r.Denial.Reason, r.Denial.User, r.Denial.Resource}, " "))
}

// anonymous reports whether access control has rejected a client that may be a consumer of any group.
func (r rejection) anonymous() bool { return r.Cause == diagnostics.CauseACL && r.Group == "" }

// explainDenial suggests only commands that change nothing, because createAcl replaces the actions of an entry.
func (r rejection) explainDenial() (cause, remedy i18n.Phrase, command string) {
	d := r.Denial
	user := cmp.Or(d.User, "USER")
	show := []string{"getUser", "-u", user}
	switch d.Reason {
	case diagnostics.DeniedAnonymous:
		cause, show = i18n.T("authentication fails, because the client sends no credentials"), []string{"listUser"}
		remedy = i18n.T("Give the client an access key and a secret key: an AclClientRPCHook in Java, or a credentials provider in a gRPC client.")
	case diagnostics.DeniedUnknownUser:
		cause, show = i18n.T("authentication fails, because no user has the client's access key"), []string{"listUser"}
		remedy = i18n.T("Create the user with createUser, or correct the access key, which may be swapped with the secret key. The server's audit log has the name.")
	case diagnostics.DeniedDisabled:
		cause, remedy = i18n.T("authentication fails, because the user {1} is disabled", user), i18n.T("Enable it with updateUser -u {1} -s enable.", shellWord(user))
	case diagnostics.DeniedSignature:
		cause = i18n.T("authentication fails, because the signature does not match the secret key of the user {1}", user)
		remedy = i18n.T("Correct the client's secret key, or set the user's password with updateUser -u {1} -p PASSWORD.", shellWord(user))
	case diagnostics.DeniedCredentials:
		cause, show = i18n.T("authentication fails, because the access key or the secret key is wrong"), []string{"listUser"}
		remedy = i18n.T("Correct the client's credentials. The server's audit log names the user and the reason.")
	case diagnostics.DeniedNoPolicy, diagnostics.DeniedByPolicy, diagnostics.DeniedSource:
		cause, remedy = explainPolicy(d, user)
		show = []string{"getAcl", "-s", "User:" + user}
	default:
		return i18n.T("access control rejects the client"), i18n.T("Check the client's credentials and ACL. The server's auth_audit.log names the user and the reason."), ""
	}
	if d.Plain && d.Reason != diagnostics.DeniedAnonymous {
		remedy = i18n.T("Correct the client's keys, or the account in plain_acl.yml: its accessKey, secretKey, topicPerms, groupPerms or admin. updateAclConfig changes it online.")
	}
	if d.Plain {
		show = []string{"getAclConfig"}
	}
	if r.broker != nil {
		command = i18n.Command(append(show, "-c", r.broker.Cluster)...)
	}
	return cause, remedy, command
}

// shellWord quotes a client's text for a command within a sentence.
func shellWord(word string) string { return strings.TrimPrefix(i18n.Command(word), "mqadmin ") }

func explainPolicy(d diagnostics.Denial, user string) (cause, remedy i18n.Phrase) {
	switch d.Reason {
	case diagnostics.DeniedSource:
		return i18n.T("access control denies the user {1} {2} on {3} from the client's source IP", user, d.Actions, d.Resource),
			i18n.T("Change the entry's source IPs with updateAcl -i. Behind NAT or a load balancer, the server sees that address instead of the client's.")
	case diagnostics.DeniedByPolicy:
		return i18n.T("access control denies the user {1} {2} on {3}, because an entry has the decision Deny", user, d.Actions, d.Resource),
			i18n.T("Change that entry with updateAcl, or remove it with deleteAcl -s User:{1} -r RESOURCE.", shellWord(user))
	}
	action := d.Actions
	if strings.Contains(action, "|") {
		action = "ACTION"
	}
	return i18n.T("access control denies the user {1} {2} on {3}, because no policy grants that permission", user, d.Actions, d.Resource),
		i18n.T("Grant it with createAcl -s User:{1} -r {2} -a {3} -d Allow. That replaces the entry of the resource, so also list the actions that it has now.", shellWord(user), shellWord(d.Resource), action)
}

// blockedReaders returns the consumer groups whose requests for a topic are rejected. They may be on no Broker.
func (s *Snapshot) blockedReaders(topic string) map[string]bool {
	groups := map[string]bool{}
	for _, r := range s.recentRejections(readsOf) {
		groups[r.Group] = groups[r.Group] || r.Topic == topic
	}
	return groups
}
