// SPDX-License-Identifier: Apache-2.0

package image

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStoreIsInAVolumeAndPrivate(t *testing.T) {
	s, home := newSite(t), folder(t, 3000)
	require.NoError(t, os.Mkdir(filepath.Join(home, "store"), 0o755))
	require.NoError(t, os.Chown(filepath.Join(home, "store"), 3000, 3000))
	s.up(container{"unmounted", []string{"--user=1000:1000"}, ""})
	s.up(container{"home", []string{"--volume=" + home + ":/home/other", "--env=HOME=/home/other"}, ""})
	for service, root := range map[string]string{"unmounted": "/var/lib/rocketd/store", "home": "/home/other/store"} {
		s.wait(func() bool { return podman("exec", s.container(service), "test", "-e", root+"/commitlog").Run() == nil }, func() string { return s.log(service) })
		require.Equal(t, "750", s.exec(service, "stat -c %a "+root+"/commitlog"))
	}
	for _, folder := range []string{"rmqstore", "DLedgerController", "jRaftController"} {
		require.Equal(t, "/var/lib/rocketd/"+folder, s.exec("unmounted", "readlink -f /home/rocketmq/"+folder))
	}
	require.Contains(t, mustOutput(t, "inspect", s.container("unmounted"), "--format", "{{json .Mounts}}"), "/var/lib/rocketd")
}

func TestComposePublishesOnLoopback(t *testing.T) {
	text, err := os.ReadFile("../../docker-compose.yml")
	require.NoError(t, err)
	ports := regexp.MustCompile(`(?m)^ +- (\d[\d.:]+)`).FindAllStringSubmatch(string(text), -1)
	require.NotEmpty(t, ports)
	for _, port := range ports {
		require.Regexp(t, `^127\.0\.0\.1:\d+:\d+$`, port[1])
	}
}
