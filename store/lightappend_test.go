// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

func TestLongListWithEmptyAndRepeatedNamesIsDispatchedOnce(t *testing.T) {
	disk := vfs.NewMem()
	cfg := lightConfig("/store")
	cfg.CommitLogFileSize = 64 << 10
	s := newStore(t, disk, cfg)
	var names []string
	for i := range 300 {
		names = append(names, fmt.Sprint("%LMQ%", i))
	}
	list := strings.Join(names, ",")
	for _, listed := range []string{list, ",%LMQ%0,," + list + ",", ","} {
		mustPut(t, s, lightMessage("T", listed, "m"))
	}
	s.release()
	s = newStore(t, disk, cfg)
	defer s.release()
	require.Equal(t, len(names), s.LightQueueCount())
	for _, name := range names {
		_, ms := mustGet(t, s, GetRequest{Topic: name, MaxMsgs: 9})
		require.Len(t, ms, 2, name)
		stored, _ := ms[1].Property(message.PropInnerMultiDispatch)
		require.Equal(t, list, stored)
	}
}
