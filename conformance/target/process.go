// SPDX-License-Identifier: Apache-2.0

// Runs servers as child processes: rocketd through its launcher scripts, and Apache RocketMQ in a JVM.

package target

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// Process is a server process whose output goes to a file.
type Process struct {
	cmd    *exec.Cmd
	out    string
	exited chan struct{} // closed when the process has ended and err is set
	err    error
}

// booted matches the line that a server prints once it is listening. The Java Proxy does not print its Broker's line.
var booted = regexp.MustCompile(`boot success|rocketmq-proxy startup successfully`)

// Spawn starts a server with its output redirected to the file out, and waits for its "boot success" line. The server
// is killed when the test process exits.
func Spawn(cmd *exec.Cmd, out string) (*Process, error) {
	return SpawnUntil(cmd, out, func() bool {
		text, err := os.ReadFile(out)
		return err == nil && booted.Match(text)
	})
}

// SpawnUntil is Spawn for a server that has started when ready returns true.
func SpawnUntil(cmd *exec.Cmd, out string, ready func() bool) (*Process, error) {
	file, err := os.Create(out)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = file, file
	cmd.SysProcAttr = diesWithParent()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, out: out, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	deadline := time.After(WaitTimeout)
	for {
		if ready() {
			return p, nil
		}
		select {
		case <-p.exited:
			return nil, fmt.Errorf("%s exited during startup: %s\n%s", filepath.Base(out), cmd.ProcessState, p.tail())
		case <-deadline:
			return nil, errors.Join(fmt.Errorf("%s did not start within %v\n%s", filepath.Base(out), WaitTimeout, p.tail()), p.Kill())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// Stop sends SIGTERM and waits for the server to exit.
func (p *Process) Stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("%s had already exited: %w\n%s", filepath.Base(p.out), err, p.tail())
	}
	return p.Wait()
}

// Wait waits for the server to exit. It ignores the exit status, because a JVM reports the signal even after a graceful
// shutdown.
func (p *Process) Wait() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(WaitTimeout):
		return errors.Join(fmt.Errorf("%s did not exit within %v\n%s", filepath.Base(p.out), WaitTimeout, p.tail()), p.Kill())
	}
}

// Running reports whether the server is still running.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// PID returns the server's process ID, which is also the launcher's, because the launcher execs the server.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Output returns what the server has printed so far.
func (p *Process) Output() (string, error) {
	text, err := os.ReadFile(p.out)
	return string(text), err
}

// Kill sends SIGKILL and waits for the server to exit.
func (p *Process) Kill() error {
	err := p.cmd.Process.Kill()
	<-p.exited
	return err
}

// tail returns the end of the server's output, for error messages.
func (p *Process) tail() string {
	const maxBytes = 2000
	text, err := os.ReadFile(p.out)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-maxBytes):])
}

// binary starts a rocketd server through a launcher script, which builds the executable if necessary and execs it.
func binary(home, script string, args ...string) (running, error) {
	return binaryOf("", home, script, args...)
}

// binaryOf is like binary, with the launcher scripts of the installation in root. An empty root is this checkout.
func binaryOf(root, home, script string, args ...string) (running, error) {
	in, err := Checkout(home)
	if err != nil {
		return nil, err
	}
	if root != "" {
		in.Root = root
	}
	return Spawn(in.Command(script, args...), filepath.Join(home, script+".out"))
}

// JavaLib is the class path of the Java servers.
func JavaLib() (string, error) {
	lib, err := Jars("peer")
	return filepath.Join(lib, "*"), err
}

// javaFlags open the JDK internals that the Java servers need for direct memory access since Java 17.
var javaFlags = []string{
	"--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED", "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
	"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens=java.base/java.nio=ALL-UNNAMED",
	"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED", "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
	"--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-opens=java.base/java.util=ALL-UNNAMED",
}

// FastJVM returns flags for a JVM that starts faster and uses less memory. They are for tests, not for benchmarks.
func FastJVM(heap string) []string {
	return []string{
		"-Xmx" + heap, "-XX:MaxDirectMemorySize=512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	}
}

// FastJavaServer is FastJVM for a NameServer, Broker or controller that no client reaches over TLS. By default these
// generate RSA keys and self-signed certificates, which is more than half of the CPU time of their start.
func FastJavaServer(heap string) []string {
	return append(FastJVM(heap), "-Dtls.server.mode=disabled")
}

// serverFlags returns the JVM flags of the cluster's Java NameServer and Brokers.
func (c *Cluster) serverFlags(heap string) []string {
	switch {
	case c.jvm != nil:
		return c.jvm
	case c.javaTLS:
		return FastJVM(heap)
	}
	return FastJavaServer(heap)
}

// QuietJavaBroker has the keys that keep an idle Java Broker from using a whole CPU. By default it spins until its
// first flush of transaction metrics, after 10 s, and compares its 38 MB timer wheel byte by byte every second.
var QuietJavaBroker = map[string]string{"transactionMetricFlushInterval": "500", "timerFlushIntervalMs": "5000"}

// longLivedJavaBroker has the additional keys of Options.LongLived. When a Java Broker has written no op message for
// transactionOpBatchInterval after a commit or rollback, it spins. With these keys it writes each one at once instead.
var longLivedJavaBroker = map[string]string{
	"transactionOpBatchInterval": "86400000", "transactionOpMsgMaxSize": "1", "timerFlushIntervalMs": "60000",
}

// quietKeys adds the keys that save CPU time to the configuration of a Broker, if it is Java's.
func (c *Cluster) quietKeys(kind Kind, keys map[string]string) {
	if kind != Java || c.jvm != nil { // benchmarks set JVM flags, and keep the defaults
		return
	}
	maps.Copy(keys, QuietJavaBroker)
	if c.longLived {
		maps.Copy(keys, longLivedJavaBroker)
	}
}

func javaNames(release, home, file string, jvm []string) (running, error) {
	return java(release, home, "namesrv.out", jvm, "org.apache.rocketmq.namesrv.NamesrvStartup", "-c", file)
}

func javaBroker(release, home, file string, jvm []string) (running, error) {
	return java(release, home, "broker.out", jvm, "org.apache.rocketmq.broker.BrokerStartup", "-c", file)
}

func java(release, home, out string, jvm []string, class string, args ...string) (running, error) {
	pom := "peer"
	if release != "" && release != PeerRelease {
		pom = "server-" + release
	}
	lib, err := Jars(pom)
	if err != nil {
		return nil, err
	}
	return Spawn(JavaCommand(home, filepath.Join(lib, "*"), jvm, class, args...), filepath.Join(home, out))
}

// JavaCommand returns the command for a Java server with the given home directory, class path, JVM flags and main
// class.
func JavaCommand(home, lib string, jvm []string, class string, args ...string) *exec.Cmd {
	flags := slices.Concat(jvm, []string{"-Duser.home=" + home, "-Djava.io.tmpdir=" + home, "-cp", lib}, javaFlags, []string{class}, args)
	cmd := exec.Command("java", flags...)
	cmd.Dir = home
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+home, "HOME="+home)
	return cmd
}
