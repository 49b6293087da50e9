// SPDX-License-Identifier: Apache-2.0

package failure

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestARemarkCountsOnlyIfTheServerStatesNoCause(t *testing.T) {
	for remark, cause := range map[string]Cause{
		"[REJECTREQUEST]system busy, start flow control for a while":              NotServed,
		"org.apache.rocketmq.acl.common.AclException: No accessKey is configured": Denied,
		"java.lang.RuntimeException: message size exceeded":                       TooLarge,
		"topic[AclException] not exist":                                           Unspecified,
	} {
		resp := &protocol.Command{Code: protocol.SystemError, Remark: remark}
		require.Equal(t, cause, OfResponse(resp), remark)
		resp.SetField(Field, string(Unspecified))
		require.Equal(t, Unspecified, OfResponse(resp), remark)
	}
}
