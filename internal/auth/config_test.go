// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIncompleteInternalCredentialsAreRejected(t *testing.T) {
	for _, text := range []string{`{"username":"inner","password":"hunter2"}`, `{"accessKey":"inner","secret":"hunter2"}`, `{"secretKey":"hunter2"}`, `inner:hunter2`} {
		_, err := InnerKeys(text)
		require.EqualError(t, err, `innerClientAuthenticationCredentials: {"accessKey":"NAME","secretKey":"PASSWORD"} is needed`, text)
	}
	for _, text := range []string{"", "{}", `{"accessKey":"","secretKey":null}`} {
		keys, err := InnerKeys(text)
		require.NoError(t, err, text)
		require.Zero(t, keys)
	}
	keys, err := InnerKeys(`{"accessKey":"inner","secretKey":12345678,"more":{"a":1}}`)
	require.NoError(t, err)
	require.Equal(t, "12345678", keys.SecretKey)
}
