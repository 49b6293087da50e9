// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/auth/plain"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

func TestMigratedUserHasSamePermissions(t *testing.T) {
	perms := []string{"DENY", "PUB", "SUB", "PUB|SUB", "ANY"}
	for i := range len(perms) * len(perms) {
		usual, named := perms[i/len(perms)], perms[i%len(perms)]
		old, err := plain.NewAccount(protocol.PlainAccount{AccessKey: "shop-key", SecretKey: "12345678", DefaultTopicPerm: usual, DefaultGroupPerm: usual,
			TopicPerms: []string{"a=" + named, "b*=" + named, "*=" + named, "%RETRY%c=" + named}, GroupPerms: []string{"d = " + named}})
		require.NoError(t, err)
		user := newAccount(old.User()).with(old.Policies())
		for _, name := range []string{"a", "bb", "c", "d", "other", message.TraceTopic, "%LMQ%$a$x", "%LMQ%$other$x"} {
			for action := protocol.Pub; action <= protocol.List; action <<= 1 {
				for _, need := range []protocol.Need{remoting.OnTopic(name, action), remoting.OnGroup(name, action), {Resource: protocol.ResourceCluster, OneOf: action}} {
					err := new(Guard).authorize(caller{who: user}, []protocol.Need{need}, false)
					require.Equal(t, old.May(need), err == nil, "%s with %s, by default %s", need, named, usual)
				}
			}
		}
	}
}
