// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestForwardedBodyHasOnlyTheAuthorizedNames(t *testing.T) {
	r := request{cmd: protocol.Command{Body: []byte(`{"consumerGroup":"own","ConsumerGroup":"other","ClientId":"c","mqSet":[]}`)}}
	require.NoError(t, r.normalizeBody(new(protocol.LockBatch)))
	require.JSONEq(t, `{"clientId":"c","consumerGroup":"own","mqSet":[],"onlyThisBroker":false}`, string(r.cmd.Body))
}
