// SPDX-License-Identifier: Apache-2.0

package rmqtest

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
)

func TestARouteQueryCreatesARetryTopicOnce(t *testing.T) {
	s := Start(t)
	client := remoting.NewClient(remoting.DefaultClientConfig(), remoting.NewMux(zerolog.Nop()), zerolog.Nop(), nil)
	defer client.Close()
	resp, err := client.Call(t.Context(), s.NamesrvAddr(), protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: "%RETRY%billing"}))
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	require.Equal(t, 1, strings.Count(s.logs.text(), "topic=%RETRY%billing "))
}
