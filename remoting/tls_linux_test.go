// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
)

// TLS reads the bytes that it sends, and an attachment may be mapped from a failing disk.
func TestAnUnreadableBodyClosesOnlyItsTLSConnection(t *testing.T) {
	empty, err := os.Create(filepath.Join(t.TempDir(), "empty"))
	require.NoError(t, err)
	unreadable, err := syscall.Mmap(int(empty.Fd()), 0, 1<<20, syscall.PROT_READ, syscall.MAP_SHARED)
	require.NoError(t, err)
	require.NoError(t, empty.Close())
	t.Cleanup(func() { require.NoError(t, syscall.Munmap(unreadable)) })

	f := newFixture(t, nil)
	addr, _ := f.secure(certs.Permissive)
	go func() {
		call := <-f.parked
		call.Attach(&pieces{[][]byte{unreadable}, &f.released})
		call.Reply(&echoHeader{}, nil)
	}()
	_, err = newTLSClient(t).Call(testkit.Context(t), addr, request(codePark, 1, "", nil))
	require.ErrorIs(t, err, ErrClosed)
	testkit.Eventually(t, func() bool { return f.released.Load() == 1 }, "the attachment is released")
	resp, err := newTLSClient(t).Call(testkit.Context(t), addr, request(codeEcho, 2, "still serving", nil))
	require.NoError(t, err)
	require.Equal(t, "still serving", text(resp))
}
