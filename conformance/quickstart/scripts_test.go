// SPDX-License-Identifier: Apache-2.0

package quickstart

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/newcomer"
	"rocketd/conformance/target"
)

const testPoll = 20 * time.Millisecond

func TestShutdownOfNothing(t *testing.T) {
	u := newUser(t)
	for arg, want := range map[string]string{
		"broker":     "No mqbroker running.\n",
		"namesrv":    "No mqnamesrv running.\n",
		"controller": "No mqcontroller running.\n",
		"proxy":      "No mqproxy running.\n",
		"brokers":    "Usage: mqshutdown broker | namesrv | controller | proxy\n",
		"":           "Usage: mqshutdown broker | namesrv | controller | proxy\n",
	} {
		status, out := u.Run(nil, "mqshutdown", strings.Fields(arg)...)
		require.Equal(t, want, out)
		require.Equal(t, 1, status)
	}
}

// startElsewhere starts the NameServer of another installation.
func startElsewhere(t *testing.T, u *newcomer.User) *target.Process {
	u.MustRun(nil, "mqbroker", "-m") // builds the binary
	program, err := os.ReadFile(filepath.Join(clone, "build", "rocketd"))
	require.NoError(t, err)
	foreign := filepath.Join(u.Home, "elsewhere", "build", "rocketd")
	require.NoError(t, os.MkdirAll(filepath.Dir(foreign), 0o755))
	require.NoError(t, os.WriteFile(foreign, program, 0o755))
	cmd := exec.Command(foreign, "namesrv", "-c", u.Write("namesrv.conf", "listenPort=19876\n"))
	cmd.Env = append(os.Environ(), "HOME="+u.Home)
	other, err := target.Spawn(cmd, filepath.Join(u.Home, "other.out"))
	require.NoError(t, err)
	return other
}

// mqshutdown stops neither another installation's NameServer nor a process that only has a similar command line.
func TestShutdownLeavesOthersAlone(t *testing.T) {
	u := newUser(t)
	other := startElsewhere(t, u)
	lookalike := exec.Command("sleep", "1000")
	lookalike.Args = []string{filepath.Join(clone, "build", "rocketd"), "1000"}
	require.NoError(t, lookalike.Start())
	defer func() {
		_ = lookalike.Process.Kill()
		_ = lookalike.Wait()
	}()

	status, out := u.Run(nil, "mqshutdown", "namesrv")
	require.Equal(t, "No mqnamesrv running.\n", out)
	require.Equal(t, 1, status)
	ours := u.Start("mqnamesrv")
	u.Shutdown("namesrv", ours)
	require.True(t, other.Running())
	require.NoError(t, other.Stop())
}

// Existing health checks and stop scripts find the servers by Apache RocketMQ's process names.
func TestServersAreFoundByUpstreamsNames(t *testing.T) {
	u := newUser(t)
	other := startElsewhere(t, u)
	p := u.Start("mqnamesrv")
	for _, words := range []string{"java.*NamesrvStartup", "org.apache.rocketmq.namesrv.NamesrvStartup", "mqnamesrv"} {
		out, err := exec.Command("pgrep", "-f", words).Output()
		require.NoError(t, err, words)
		require.Contains(t, strings.Fields(string(out)), strconv.Itoa(p.PID()), words)
	}
	nobody := exec.Command("sh", filepath.Join(clone, "bin", "mqshutdown"), "namesrv")
	nobody.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if os.Getuid() == 0 {
		require.NoError(t, os.Chmod(filepath.Dir(clone), 0o755))
		out, err := nobody.CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), fmt.Sprintf("runs as process %d. Only that user and root may stop it: sudo mqshutdown namesrv\n", p.PID()))
	}
	u.Shutdown("namesrv", p)
	require.NoError(t, other.Stop())
}

// mqshutdown finds a running server whose binary has been removed, as by a rebuild.
func TestShutdownAfterARebuild(t *testing.T) {
	u := newUser(t)
	p := u.Start("mqnamesrv")
	require.NoError(t, os.Remove(filepath.Join(clone, "build", "rocketd")))
	u.Shutdown("namesrv", p)
}

func TestOptions(t *testing.T) {
	u := newUser(t)
	own := []string{"ROCKETMQ_HOME=/opt/rocketmq", "NAMESRV_ADDR=10.0.0.1:9876;10.0.0.2:9876", "JAVA_OPT=-Xmx8g -nonsense", "JAVA_OPT_EXT=-more"}

	all := strings.Split(u.MustRun(own, "mqbroker", "-p"), "\n")
	require.Contains(t, all, "rocketmqHome=/opt/rocketmq")
	require.Contains(t, all, "namesrvAddr=10.0.0.1:9876;10.0.0.2:9876")
	require.Contains(t, all, "flushDiskType=SYNC_FLUSH")
	require.Contains(t, all, "storePathRootDir="+filepath.Join(u.Home, "store"))
	require.Contains(t, strings.Split(u.MustRun(nil, "mqbroker", "-p"), "\n"), "rocketmqHome="+clone, "the installation is the default")

	important := strings.Split(u.MustRun(own, "mqbroker", "-m", "-n", "1.2.3.4:5"), "\n")
	require.Equal(t, []string{"namesrvAddr=1.2.3.4:5", "listenPort=10911", "brokerIP1=127.0.0.1"}, important[:3])
	require.Less(t, len(important), 20)

	require.Contains(t, strings.Split(u.MustRun(own, "mqnamesrv", "-p"), "\n"), "listenPort=9876")
	require.Contains(t, strings.Split(u.MustRun(own, "mqnamesrv", "-p"), "\n"), "rocketmqHome=/opt/rocketmq")
	file := u.Write("own.conf", "listenPort=9877\n")
	require.Contains(t, u.MustRun(own, "mqnamesrv", "-c", file, "-p"), "load config properties file OK, "+file+"\n")
	require.Contains(t, u.MustRun(own, "mqnamesrv", "-c", file, "-p"), "\nlistenPort=9877\n")

	for _, launcher := range []string{"mqadmin", "mqbroker", "mqnamesrv", "mqproxy", "mqshutdown", "standalone", "tools.sh"} {
		require.Regexp(t, "[Uu]sage: |mqadmin commands are", u.MustRun(nil, launcher, "--help"), launcher)
		require.Equal(t, u.MustRun(nil, launcher, "--help"), u.MustRun(nil, launcher, "-h"), launcher)
	}
	javaHelp, further, _ := strings.Cut(u.MustRun(nil, "mqbroker", "-h"), "\nFurther options:")
	require.Equal(t, `usage: mqbroker [-c <arg>] [-h] [-m] [-n <arg>] [-p]
 -c,--configFile <arg>       Broker config properties file
 -h,--help                   Print help
 -m,--printImportantConfig   Print important config item
 -n,--namesrvAddr <arg>      Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'
 -p,--printConfigItem        Print all config item
`, javaHelp)
	require.Contains(t, further, "--enable-proxy")
	require.Equal(t, `usage: mqnamesrv [-c <arg>] [-h] [-n <arg>] [-p]
 -c,--configFile <arg>    Name server config properties file
 -h,--help                Print help
 -n,--namesrvAddr <arg>   Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'
 -p,--printConfigItem     Print all config items
`, u.MustRun(nil, "mqnamesrv", "--help"))

	status, out := u.Run(nil, "mqbroker", "-z")
	require.Equal(t, "Unrecognized option: -z\n", out)
	require.Equal(t, 1, status)
}

// A server rotates a log file that is already full when it starts.
func TestLogsAreRotated(t *testing.T) {
	u := newUser(t)
	full := u.Write("logs/rocketmqlogs/namesrv.log", "old\n")
	require.NoError(t, os.Truncate(full, 128<<20))
	p := u.Start("mqnamesrv")
	u.MustLog("namesrv.log", "boot success")
	info, err := os.Stat(full)
	require.NoError(t, err)
	require.Less(t, info.Size(), int64(1<<20))
	old, err := filepath.Glob(filepath.Join(filepath.Dir(full), "namesrv-*.log"))
	require.NoError(t, err)
	require.Len(t, old, 1)
	u.Shutdown("namesrv", p)
}

func TestShutdownWarnsAboutAnUnknownOption(t *testing.T) {
	u := newUser(t)
	p := u.Start("mqnamesrv")
	status, out := u.Run(nil, "mqshutdown", "--dry-run", "namesrv")
	require.Equal(t, "--dry-run: unknown option; the only one is --wait[=SECONDS]\n", out)
	require.Equal(t, 1, status)

	status, out = u.Run(nil, "mqshutdown", "namesrv", "--wiat")
	require.Contains(t, out, "WARNING: --wiat: unknown option is ignored")
	require.Contains(t, out, fmt.Sprintf("Send shutdown request to mqnamesrv(%d) OK", p.PID()))
	require.Zero(t, status)
	require.NoError(t, p.Wait())
}

func TestShutdownWaitsForTheExit(t *testing.T) {
	u := newUser(t)
	p := u.Start("mqnamesrv")
	status, out := u.Run(nil, "mqshutdown", "namesrv", "--wait=soon")
	require.Equal(t, "--wait=soon: not a number of seconds\n", out)
	require.Equal(t, 1, status)

	require.NoError(t, syscall.Kill(p.PID(), syscall.SIGSTOP))
	status, out = u.Run(nil, "mqshutdown", "--wait=0", "namesrv")
	require.Contains(t, out, fmt.Sprintf("The mqnamesrv(%d) is still running after 0 s.\n", p.PID()))
	require.Equal(t, 2, status)

	waiting := exec.Command("sh", filepath.Join(clone, "bin", "mqshutdown"), "namesrv", "--wait")
	pipe, err := waiting.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, waiting.Start())
	last := ""
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		if last = lines.Text(); strings.HasPrefix(last, "Send shutdown request") {
			require.NoError(t, syscall.Kill(p.PID(), syscall.SIGCONT))
		}
	}
	require.NoError(t, waiting.Wait())
	require.Equal(t, fmt.Sprintf("The mqnamesrv(%d) has exited.", p.PID()), last)
	_, err = os.Readlink(fmt.Sprintf("/proc/%d/exe", p.PID()))
	require.ErrorIs(t, err, os.ErrNotExist)
}
