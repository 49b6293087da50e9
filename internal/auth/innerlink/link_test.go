// SPDX-License-Identifier: Apache-2.0

package innerlink

import (
	"crypto/sha256"
	"io"
	"net"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type end struct{ mode, password, plain string }

func (e end) open() (*Links, error) {
	return New(InnerConfig{e.mode, e.plain}, certs.DefaultTLSConfig(), remoting.Credentials{AccessKey: "inner", SecretKey: e.password}, zerolog.Nop())
}

func (e end) links(t *testing.T) *Links {
	l, err := e.open()
	require.NoError(t, err)
	return l
}

// serve starts an echo server and returns its address.
func serve(t *testing.T, listen Listen) string {
	l, err := listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			go func() {
				defer nc.Close()
				_, _ = io.Copy(nc, nc)
			}()
		}
	}()
	return l.Addr().String()
}

func (e end) dial(t *testing.T, addr string) net.Conn {
	nc, err := e.links(t).Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", addr)
	if err == nil {
		t.Cleanup(func() { _ = nc.Close() })
	}
	return nc
}

func echoes(nc net.Conn) bool {
	if nc == nil {
		return false
	}
	_, _ = io.WriteString(nc, "report")
	echo := make([]byte, len("report"))
	_, _ = io.ReadFull(nc, echo)
	return string(echo) == "report"
}

var enforcing = end{Enforcing, "a", ""}

func TestModeCompatibility(t *testing.T) {
	for _, pair := range []struct {
		one, other end
		to, back   bool
	}{
		{end{Plain, "", ""}, end{TLS, "a", ""}, true, true},
		{end{TLS, "b", ""}, end{TLS, "a", ""}, true, true},
		{end{TLS, "a", ""}, enforcing, true, true},
		{enforcing, enforcing, true, true},
		{end{Plain, "a", ""}, enforcing, false, true},
		{end{TLS, "b", ""}, enforcing, false, false},
		{end{TLS, "", ""}, enforcing, false, false},
		{end{Plain, "", ""}, end{Enforcing, "a", "10.0.0.0/8"}, false, false},
		{end{Plain, "", ""}, end{Enforcing, "a", "127.0.0.1"}, true, true},
	} {
		require.Equal(t, pair.to, echoes(pair.one.dial(t, serve(t, pair.other.links(t).Listen(net.Listen)))), "%+v", pair)
		require.Equal(t, pair.back, echoes(pair.other.dial(t, serve(t, pair.one.links(t).Listen(net.Listen)))), "back, %+v", pair)
	}
	earlier := serve(t, net.Listen)
	require.True(t, echoes(end{Enforcing, "a", "127.0.0.1"}.dial(t, earlier)))
	require.False(t, echoes(end{TLS, "a", ""}.dial(t, earlier)), "there is no fallback to plaintext")
}

func TestProofCannotBeReplayed(t *testing.T) {
	l := enforcing.links(t)
	addr := serve(t, l.Listen(net.Listen))
	first, err := l.client.Over(end{}.dial(t, addr))
	require.NoError(t, err)
	proof, _, err := proofs(first, l.account)
	require.NoError(t, err)
	second, err := l.client.Over(end{}.dial(t, addr))
	require.NoError(t, err)
	_, err = second.Write(proof)
	require.NoError(t, err)
	resp, _ := io.ReadAll(second)
	require.Equal(t, make([]byte, sha256.Size), resp)
}

func TestIdleConnectionsDoNotLockOutSlaves(t *testing.T) {
	addr := serve(t, enforcing.links(t).Listen(net.Listen))
	slave := enforcing.dial(t, addr)
	require.True(t, echoes(slave))
	oldest := remotingtest.NewRaw(t, end{}.dial(t, addr))
	for range maxUnauthenticated {
		end{}.dial(t, addr)
	}
	oldest.ExpectClosed()
	require.True(t, echoes(slave))
	require.True(t, echoes(enforcing.dial(t, addr)))
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for want, e := range map[string]end{
		"innerLinkMode=on: must be": {"on", "a", ""}, "needs innerClientAuthenticationCredentials": {Enforcing, "", ""}, `innerLinkPlainAddresses: "host"`: {TLS, "a", "host"},
	} {
		_, err := e.open()
		require.ErrorContains(t, err, want)
	}
}
