// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

func modeOf(t *testing.T, name string) fs.FileMode {
	info, err := os.Stat(name)
	require.NoError(t, err)
	return info.Mode().Perm()
}

func TestOnlyAnExistingStoreIsWorldReadable(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	names := testkit.FreeAddr(t)
	in := newDeclaringInstallation(t, withACL+"namesrvAddr="+names+"\n")
	in.write("broker.conf", "storePathCommitLog="+in.path("disk2")+"\n")
	require.NoError(t, os.Mkdir(in.path("store"), 0o755)) // like a volume that is mounted empty
	serve := func(topic string) {
		defer in.mustStart("standalone")()
		for _, line := range []string{"updateTopic -c DefaultCluster -t " + topic, "sendMessage -p hello -b a -i 0 -t " + topic, "updateKvConfig -s s -k k -v v"} {
			out, code := asOps(names, line)
			require.Zero(t, code, out)
		}
	}
	walk := func(visit func(name string)) {
		for _, root := range []string{"store", "disk2", "namesrv"} {
			require.NoError(t, filepath.WalkDir(in.path(root), func(name string, _ fs.DirEntry, err error) error {
				if name != in.path("store") {
					visit(name)
				}
				return err
			}))
		}
	}

	serve("First")
	serve("Second")
	walk(func(name string) { require.Zero(t, modeOf(t, name)&0o007, name) })
	require.EqualValues(t, 0o755, modeOf(t, in.path("store")))
	require.EqualValues(t, 0o750, modeOf(t, in.path("store/consumequeue/Second")))
	require.EqualValues(t, 0o640, modeOf(t, in.path("disk2/00000000000000000000")))

	walk(func(name string) { require.NoError(t, os.Chmod(name, modeOf(t, name)|modeOf(t, name)>>3&0o005)) }) // as Apache RocketMQ leaves it
	serve("Third")
	require.EqualValues(t, 0o755, modeOf(t, in.path("store/consumequeue/Third")))
	require.EqualValues(t, 0o644, modeOf(t, in.path("store/config/topics.json")))
}

func TestAWorldReadableFileWithASecretIsReported(t *testing.T) {
	in := &installation{t: t, home: t.TempDir()}
	require.NoError(t, os.Chmod(filepath.Dir(in.home), 0o755))
	require.NoError(t, os.Chmod(in.home, 0o755))
	file := in.path("broker.conf")
	for text, secret := range map[string]bool{
		withInternalUser: true, `{"tlsKeyPassword": "p"}`: true, "accounts:\n  - secretKey: 'p'": true,
		"# " + withInternalUser: false, "initAuthenticationUser=\nbrokerName=a": false, `{"tlsKeyPassword": ""}`: false, "passwordFile: p": false,
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
		require.NoError(t, os.Chmod(file, 0o644))
		require.Equal(t, secret, len(exposedSecrets(file)) > 0, text)
	}

	require.NoError(t, os.WriteFile(file, []byte(withInternalUser), 0o644))
	for _, server := range []string{"broker", "namesrv", "controller"} {
		out, err := in.command(server, "-p").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "warning: "+file+" contains a password, and every user")
	}
	require.NoError(t, os.Chmod(in.home, 0o750))
	require.Empty(t, exposedSecrets(file))
	require.NoError(t, os.Chmod(in.home, 0o755))
	require.NoError(t, os.Chmod(file, 0o640))
	require.Empty(t, exposedSecrets(file))
}
