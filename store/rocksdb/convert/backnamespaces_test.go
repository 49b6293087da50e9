// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestBackNamesTheNamespacesWithTheirOwnTopics(t *testing.T) {
	o := options(vfs.NewMem(), "/store", "")
	require.NoError(t, start(t, o))
	require.NoError(t, o.FS.MkdirAll("/store/config"))
	require.NoError(t, vfs.WriteFile(o.FS, "/store/"+topicsFile, []byte(`{"topicConfigTable":{
		"rmq_sys_NAMESPACE_prod":{"topicName":"rmq_sys_NAMESPACE_prod"},
		"rmq_sys_ADOPTED_NAMESPACE_old":{"topicName":"rmq_sys_ADOPTED_NAMESPACE_old"},
		"shop%orders":{"topicName":"shop%orders"}}}`)))
	report, err := Back(t.Context(), o, 100)
	require.NoError(t, err)
	require.Len(t, report.Warnings, 1)
	require.Regexp(t, "such as prod%orders, in these namespaces: prod$", report.Warnings[0])
}
