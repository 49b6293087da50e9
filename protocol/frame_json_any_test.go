// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A client that builds its headers by hand may leave the separators of properties unescaped, which Java accepts.
func TestHeadersInTheDialectOfFastjson(t *testing.T) {
	for _, header := range []string{
		"{\"code\":10,\"extFields\":{\"properties\":\"TAGS\x01a\x02\"},\"opaque\":7}",
		`{"code":10,"extFields":{"properties":"TAGS\u0001a\u0002",},"opaque":7,}`,
	} {
		c := mustDecode(t, rawFrame(SerializeJSON, header, "body"))
		require.Equal(t, []any{SendMessage, int32(7), "body"}, []any{c.Code, c.Opaque, string(c.Body)})
		require.Equal(t, []Field{{Key: "properties", Value: "TAGS\x01a\x02"}}, c.Fields)
	}
}

func TestHeaderKeysMatchAsInFastjson1(t *testing.T) {
	var c Command
	require.NoError(t, decodeJSON([]byte(`{"Code":105,"OPAQUE":7,"ext_fields":{"Topic":"T"},"0":1}`), &c, nil))
	require.Equal(t, Command{Code: 105, Opaque: 7, Fields: []Field{{Key: "Topic", Value: "T"}}}, c)
}
