// SPDX-License-Identifier: Apache-2.0

// What a writer does to the servers of a release: stops, kills, restores, retention and injected faults.

package stored

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

// connect returns a client of Broker 1.
func (w *writer) connect() peer {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	w.t.Cleanup(func() { require.NoError(w.t, client.Close()) })
	return peer{w.t, client, serverAddr(1)}
}

func (w *writer) run(program string, args ...string) {
	w.t.Helper()
	text, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(w.t, err, string(text))
}

func (w *writer) stop(id int) {
	require.NoError(w.t, w.running[id].Stop())
	delete(w.running, id)
}

func (w *writer) kill(id int) {
	require.NoError(w.t, w.running[id].Kill())
	delete(w.running, id)
}

// awaitSaved waits until a file of a Broker's store is not empty and contains a text.
func (w *writer) awaitSaved(id int, file, text string) {
	w.t.Helper()
	w.await(file, func() bool {
		content := w.fileOf(id, file)
		return len(content) > 0 && strings.Contains(string(content), text)
	})
}

// backUp copies the store of Broker 1, which must be down.
func (w *writer) backUp() (backup string) {
	backup = w.t.TempDir()
	w.run("cp", "-a", w.store(w.dir, 1)+"/.", backup)
	return backup
}

// restore replaces the store of Broker 1 with a backup. The archive's objects and catalog stay as they are.
func (w *writer) restore(backup string) {
	store := w.store(w.dir, 1)
	require.NoError(w.t, os.MkdirAll(store, 0o755))
	replaced := w.t.TempDir() // if the files were deleted, the copies could get their inodes, and pass for the originals
	for _, file := range glob(w.t, store, "*") {
		if name := filepath.Base(file); !strings.HasPrefix(name, "archive") {
			require.NoError(w.t, os.Rename(file, filepath.Join(replaced, name)))
		}
	}
	for _, file := range glob(w.t, backup, "*") {
		if !strings.HasPrefix(filepath.Base(file), "archive") {
			w.run("cp", "-a", file, store)
		}
	}
}

// expireCommitLog makes retention delete all messages that Broker 1 has now. It takes a minute after a start.
func (w *writer) expireCommitLog(p peer) {
	p.sendAll("Large", fileOfBodies)
	w.expireFiles(1, p)
}

// expireFiles makes retention delete all commit log files of a Broker but the last.
func (w *writer) expireFiles(id int, p peer) {
	p.call(protocol.UpdateBrokerConfig, []byte("fileReservedTime=0\ncleanResourceInterval=500\n"))
	testkit.EventuallyWithin(w.t, 3*time.Minute, func() bool {
		p.call(protocol.DeleteExpiredCommitLog, nil)
		return len(glob(w.t, w.store(w.dir, id), "commitlog/*")) == 1 && len(glob(w.t, w.store(w.dir, id), "consumequeue/Large/0/*")) == 1
	}, "retention")
	p.call(protocol.UpdateBrokerConfig, []byte("fileReservedTime=72\n"))
}

// withFault returns the command of Broker 1 under strace, which injects a fault into the system calls on one file.
func (w *writer) withFault(calls, file, fault string) *exec.Cmd {
	strace, err := exec.LookPath("strace")
	require.NoError(w.t, err)
	cmd := w.command(1)
	cmd.Path = strace
	cmd.Args = append([]string{
		"strace", "-D", "-f", "-qq", "-P", filepath.Join(w.store(w.dir, 1), file), "-e", "trace=" + calls, "-e", "inject=" + calls + ":" + fault,
	}, cmd.Args...)
	return cmd
}
