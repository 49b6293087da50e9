// SPDX-License-Identifier: Apache-2.0

package registrar

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddressServerErrorsMaskCredentials(t *testing.T) {
	r := &Registrar{deps: Deps{Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}}
	for _, address := range []string{"http://user:secret@names:port/list", "http://secret@names/list"} {
		_, err := r.queryAddressServer(t.Context(), address)
		require.ErrorContains(t, err, "/list")
		require.NotContains(t, err.Error(), "secret")
	}
}
