// SPDX-License-Identifier: Apache-2.0

// Tests of the Debian package: its files, its services, and what remains after an upgrade, a removal and a purge.

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/conformance/newcomer"
	"rocketd/conformance/target"
	"rocketd/internal/base/version"
)

var debianPackage = "rocketd_" + version.Number + "_" + runtime.GOARCH + ".deb"

func needDpkg(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("skipped: this system has no dpkg")
	}
}

func TestDebianFiles(t *testing.T) {
	needDpkg(t)
	dir := t.TempDir()
	mustRun(t, "dpkg", "-x", made(t, debianPackage), dir)
	quickstart(t, filepath.Join(dir, "usr", "lib", "rocketd"))
	requireManual(t, filepath.Join(dir, "usr", "share", "doc", "rocketd"))
}

// system is a temporary overlay of this machine's root file system.
type system struct {
	t    *testing.T
	root string
}

func newSystem(t *testing.T) system {
	t.Helper()
	target.RequireAlone(t)
	if os.Getuid() != 0 {
		t.Skip("skipped: only root can install packages")
	}
	dir := t.TempDir()
	target.Mount(t, dir, 1<<30)
	root := filepath.Join(dir, "root")
	for _, name := range []string{root, filepath.Join(dir, "new"), filepath.Join(dir, "work")} {
		require.NoError(t, os.Mkdir(name, 0o755))
	}
	if err := unix.Mount("overlay", root, "overlay", 0, "lowerdir=/,upperdir="+dir+"/new,workdir="+dir+"/work"); err != nil {
		t.Skip("skipped: this system mounts no overlay: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) })
	s := system{t, root}
	target.Mount(t, filepath.Join(root, "run"), 1<<20) // hides the socket of the host's systemd
	for _, name := range []string{"dev", "proc"} {
		require.NoError(t, unix.Mount("/"+name, filepath.Join(root, name), "", unix.MS_BIND|unix.MS_REC, ""))
		t.Cleanup(func() { _ = unix.Unmount(filepath.Join(root, name), unix.MNT_DETACH) })
	}
	file, err := os.ReadFile(made(t, debianPackage))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(root, "package.deb"), file, 0o644))
	return s
}

func (s system) sh(line string) string {
	s.t.Helper()
	return mustRun(s.t, "chroot", s.root, "sh", "-c", line)
}

var unitLine = regexp.MustCompile(`(?m)^(\w+)=(.*)$`)

// start emulates systemd: it runs a unit's ExecStart with the unit's user and environment.
func (s system) start(service string) *target.Process {
	s.t.Helper()
	_, instance, _ := strings.Cut(service, "@")
	text, err := os.ReadFile(filepath.Join(s.root, "usr/lib/systemd/system", strings.TrimSuffix(service, instance)+".service"))
	require.NoError(s.t, err)
	unit := map[string]string{}
	for _, m := range unitLine.FindAllStringSubmatch(string(text), -1) {
		if m[1] == "Environment" {
			m[2] += " " + unit[m[1]]
		}
		unit[m[1]] = strings.ReplaceAll(m[2], "%i", instance)
	}
	require.Equal(s.t, "655350", unit["LimitNOFILE"])
	require.NotContains(s.t, unit, "KillSignal", "the default is SIGTERM")
	command := append([]string{"--userspec=" + unit["User"] + ":" + unit["Group"], s.root, "env", "-i"}, strings.Fields(unit["Environment"]+" "+unit["ExecStart"])...)
	p, err := target.Spawn(exec.Command("chroot", command...), filepath.Join(s.t.TempDir(), service))
	require.NoError(s.t, err)
	return p
}

func TestDebianPackage(t *testing.T) {
	needDpkg(t)
	s := newSystem(t)
	require.Contains(t, s.sh("dpkg -i /package.deb"), "systemctl enable --now rocketd-namesrv rocketd-broker")
	if _, err := exec.LookPath("systemd-analyze"); err == nil {
		require.Empty(t, s.sh("systemd-analyze verify rocketd-namesrv.service rocketd-broker.service rocketd-route@hz-to-sh.service"))
	}

	namesrv, broker := s.start("rocketd-namesrv"), s.start("rocketd-broker")
	u := newcomer.New(t, filepath.Join(s.root, "usr/lib/rocketd"))
	u.Produce()
	s.sh(`printf 'from=hz\nfromNamesrvAddr=localhost:1\nto=sh\ntoNamesrvAddr=localhost:9876\ntopics=*\n' >/etc/rocketd/hz-to-sh.conf`)
	require.NoError(t, s.start("rocketd-route@hz-to-sh").Stop())
	require.Contains(t, s.sh("cat /var/log/rocketd/route_hz_sh.log"), "NameServer of hz", "the route has reached sh and waits for hz")
	require.Contains(t, s.sh("mqadmin updateBrokerConfig -n localhost:9876 -b localhost:10911 -k fileReservedTime -v 71"), "success")
	require.Contains(t, s.sh("mqshutdown broker"), "OK")
	require.NoError(t, broker.Wait())
	require.NoError(t, namesrv.Stop())
	s.sh("test -s /var/log/rocketd/broker.log && test -d /var/lib/rocketd/store/commitlog")

	s.sh("rm /etc/rocketd/namesrv.conf && dpkg -i /package.deb </dev/null && ! test -e /etc/rocketd/namesrv.conf")
	require.Empty(t, s.sh("dpkg-query --showformat='${Conffiles}' --show rocketd"), "an upgrade does not prompt about changed files")
	require.Contains(t, s.sh("cat /etc/rocketd/broker.conf"), "fileReservedTime=71", "an upgrade keeps the configuration")
	s.sh("test -s /usr/lib/rocketd/conf/monitoring/alerts.yml && test -s /usr/lib/rocketd/conf/monitoring/grafana.json")
	s.sh("dpkg --remove rocketd && test -f /etc/rocketd/broker.conf && test -d /var/log/rocketd")
	require.Contains(t, s.sh("dpkg --purge rocketd"), "The messages stay in /var/lib/rocketd.")
	s.sh("test -d /var/lib/rocketd/store/commitlog && ! test -e /etc/rocketd && ! test -e /var/log/rocketd")

	s.sh("rm -r /var/lib/rocketd && dpkg -i /package.deb && dpkg --purge rocketd")
	s.sh("! test -e /var/lib/rocketd && ! getent passwd rocketd")

	const masked = `mkdir -p /run/systemd/system && printf '#!/bin/sh\ncase $1 in try-restart | disable) exit 1 ;; esac\n' >/usr/local/bin/systemctl && chmod +x /usr/local/bin/systemctl`
	s.sh("dpkg -i /package.deb && " + masked + " && dpkg -i /package.deb && dpkg --remove rocketd")
}

func TestDebianUpgradeReplacesOnlyAnUneditedSample(t *testing.T) {
	needDpkg(t)
	s := newSystem(t)
	s.sh("dpkg -i /package.deb")
	const upgrade = "/var/lib/dpkg/info/rocketd.postinst configure 0.3.0"
	released, err := os.ReadFile("testdata/broker-0.3.0.conf")
	require.NoError(t, err)
	file := filepath.Join(s.root, "etc/rocketd/broker.conf")

	require.NoError(t, os.WriteFile(file, released, 0o644))
	require.Contains(t, s.sh("chmod 640 /etc/rocketd/broker.conf && "+upgrade), "Replaced the unedited")
	s.sh("cmp /etc/rocketd/broker.conf /usr/lib/rocketd/conf/broker.conf")
	require.Equal(t, "rocketd 640", strings.TrimSpace(s.sh("stat -c '%U %a' /etc/rocketd/broker.conf")))

	edited := string(released) + "namesrvAddr=localhost:9876\n"
	require.NoError(t, os.WriteFile(file, []byte(edited), 0o644))
	require.Contains(t, s.sh(upgrade), "keeps flushDiskType=ASYNC_FLUSH")
	kept, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, edited, string(kept))

	s.sh("rm /etc/rocketd/broker.conf && " + upgrade + " && ! test -e /etc/rocketd/broker.conf")
}

func TestDebianConfigurationIsPrivate(t *testing.T) {
	needDpkg(t)
	s := newSystem(t)
	const modes = "cd /etc/rocketd && stat -c %a . *.conf | xargs"
	s.sh("dpkg -i /package.deb && ! find /usr/lib/rocketd/conf ! -perm -o=r | grep .")
	require.Equal(t, "750 640 640 640\n", s.sh(modes))

	s.sh("chmod -R o+rX /etc/rocketd && chown root: /etc/rocketd/controller.conf && /var/lib/dpkg/info/rocketd.postinst configure 0.3.0")
	require.Equal(t, "755 640 644 640\n", s.sh(modes), "the service user must still read root's file")
}

func TestDebianNameServerFollowsTheBrokersACL(t *testing.T) {
	needDpkg(t)
	s := newSystem(t)
	s.sh(`dpkg -i /package.deb && printf '%s\n' authenticationEnabled=true \
		'innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"of-inner"}' >>/etc/rocketd/broker.conf`)
	namesrv, broker := s.start("rocketd-namesrv"), s.start("rocketd-broker")
	require.Eventually(t, func() bool {
		return strings.Contains(s.sh("mqadmin topicRoute -n localhost:9876 -t TBW102 || true"), "broker-a")
	}, time.Minute, 100*time.Millisecond)
	s.sh("! mqadmin --strict wipeWritePerm -n localhost:9876 -b broker-a")
	s.sh("ROCKETMQ_ACCESS_KEY=inner ROCKETMQ_SECRET_KEY=of-inner mqadmin --strict wipeWritePerm -n localhost:9876 -b broker-a")
	require.NoError(t, broker.Stop())
	require.NoError(t, namesrv.Stop())
	s.sh("! find /var/lib/rocketd/store /var/lib/rocketd/namesrv -perm /o=rwx | grep . && ! grep 'lets anyone\\|chmod' /var/log/rocketd/*.log")
}
