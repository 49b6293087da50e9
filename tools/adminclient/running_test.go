// SPDX-License-Identifier: Apache-2.0

package adminclient

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestThreadDumpsAreDecodedWithOrWithoutEscapes(t *testing.T) {
	const dump = "goroutine 7 [select] {job: \"a \\\"b\\\"\" }:\nmain.work()\n\t/src/main.go:9\n"
	for name, encoded := range map[string]string{
		"unescaped": dump,
		"escaped":   `goroutine 7 [select] {job: \"a \\\"b\\\"\" }:\nmain.work()\n\t/src/main.go:9\n`,
	} {
		t.Run(name, func(t *testing.T) {
			info, err := decodeRunningInfo(&protocol.Command{Body: []byte(`{"properties":{"k":"v"},"mqTable":{}, "jstack":"` + encoded + `" }`)})
			require.NoError(t, err)
			require.Equal(t, dump, info.Jstack)
			require.Equal(t, map[string]Setting{"k": "v"}, info.Properties)
		})
	}
}
