// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTopicAttributesWithoutEffect(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.mustAdmin("updateTopic -t archive -a +reserve.time=720")
	s.mustAdmin("updateTopic -t chats -a +message.type=LITE")
	s.await("", "chats has message.type=LITE")
	require.NotContains(t, s.get("").text, "reserve.time", "the archive implements it")
}
