// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/ha"
)

func TestOnlyItsOwnRequestsMarkAVerifiedSlaveAsMasked(t *testing.T) {
	const host, haAddr, key = "10.0.0.2", "10.0.0.2:40000", replicaKeyPrefix + "1"
	slaves := []ha.Replica{{Addr: haAddr}}
	for name, tc := range map[string]struct {
		accessKey string
		err       error
		masked    bool
	}{
		"unsigned":          {"", errUnsigned, false},
		"without signature": {key, errUnsigned, false},
		"wrong signature":   {key, errOtherSigner, false},
		"another broker id": {replicaKeyPrefix + "2", context.DeadlineExceeded, false},
		"unreachable slave": {key, context.DeadlineExceeded, true},
	} {
		request := verification{host: host, haAddr: "true", accessKey: tc.accessKey, err: tc.err}
		var verified, unverified maskedSlaves
		verified.record(slaves, verification{host: host, haAddr: haAddr, accessKey: key}, 1)
		verified.record(slaves, request, 2)
		require.Equal(t, tc.masked, verified.check(slaves, 2) != nil, name)
		unverified.record(slaves, request, 2)
		require.Error(t, unverified.check(slaves, 2), name)
	}
}
