// SPDX-License-Identifier: Apache-2.0

// The columns of the matrix: each client's features, and how its driver is built.

package clients

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"rocketd/conformance/target"
)

// feature is a set of APIs that not every client has.
type feature int

const (
	remotingProtocol feature = 1 << iota // with one-way sends and broadcasting
	pushConsumers
	simpleConsumers
	asyncSends
	batchSends
	delayLevels
	scheduling
	recall
	priorities
	liteTopics
	transactions
	sqlFilters
	requestReply
	emptyReplies // the Java client rejects them, and the Go client's example sends them
	accessKeys
	encryption

	anyRemoting = remotingProtocol | pushConsumers | asyncSends
	java42      = anyRemoting | batchSends | delayLevels | transactions | sqlFilters | encryption
	java49      = java42 | requestReply | accessKeys
	ons         = anyRemoting | scheduling | transactions | sqlFilters | accessKeys | encryption
	anyGRPC     = simpleConsumers | scheduling | transactions | sqlFilters | accessKeys
	grpc50      = anyGRPC | pushConsumers | asyncSends | encryption
	grpc51      = grpc50 | recall | priorities | liteTopics
)

// scope says which cells share a driver process. A crash or a hang fails all of them.
type scope int

const (
	perRun   scope = iota // for a JVM, which is expensive to start
	perSuite              // the cells on the same servers
	perCell               // the C++ client has one NameServer address per process, and a task of the Rust client can block all others
)

type client struct {
	id, title string
	features  feature
	scope     scope
	build     func() (program, error)
}

func (c *client) has(f feature) bool { return c.features&f == f }

var allClients = []*client{
	{"java42", "Java 4.2.0", java42, perRun, javaProgram("client-4.2.0", "Remoting42Driver", "RemotingDriver")},
	{"java49", "Java 4.9.8", java49, perRun, javaProgram("client-4.9.8", "Remoting49Driver", "RemotingDriver")},
	{"java55", "Java 5.5.1", java49 | scheduling | recall, perRun, javaProgram("client-5.5.1", "Remoting49Driver", "RemotingDriver")},
	{"ons", "ons-client 1.8.8.8", ons, perRun, javaProgram("ons-1.8.8.8", "OnsDriver")},
	{"go", "Go 2.1.2", (java49 | emptyReplies) &^ encryption, perSuite, goProgram("remoting")},
	{"cpp", "C++ (wheel 0.4.4)", anyRemoting | batchSends | delayLevels | accessKeys, perCell, pythonProgram("cpp", "0.4.4")},
	{"grpc-java50", "gRPC Java 5.0.7", grpc50, perRun, javaProgram("client5-5.0.7", "GrpcDriver")},
	{"grpc-java52", "gRPC Java 5.2.2", grpc51, perRun, javaProgram("client5-5.2.2", "GrpcDriver")},
	{"grpc-go", "gRPC Go 5.1.4", grpc51, perSuite, goProgram("grpc")},
	{"grpc-python", "gRPC Python 5.1.2", grpc51, perSuite, pythonProgram("python", "5.1.2")},
	{"grpc-node", "gRPC Node.js 1.0.8", grpc51, perSuite, nodeProgram},
	{"grpc-rust", "gRPC Rust 5.0.0", anyGRPC | asyncSends | batchSends, perCell, rustProgram},
}

// program is the command line and the additional environment of a driver.
type program struct{ args, env []string }

// findTools returns an error that wraps exec.ErrNotFound if a tool is not installed.
func findTools(names ...string) error {
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			return err
		}
	}
	return nil
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// javaProgram runs the first of the classes with the jars of a pom in conformance/javaclient.
func javaProgram(pom string, classes ...string) func() (program, error) {
	return func() (program, error) {
		if err := findTools("java", "javac", "mvn"); err != nil {
			return program{}, err
		}
		sources := []string{"drivers/Driver.java"}
		for _, class := range classes {
			sources = append(sources, "drivers/"+class+".java")
		}
		path, err := target.ClassPath(pom, sources...)
		args := append([]string{"java"}, target.FastJVM("512m")...)
		args = append(args, "--add-opens=java.base/java.nio=ALL-UNNAMED", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED") // for the Netty of 4.2.0
		// Every producer and consumer has thread pools whose size follows the number of CPUs.
		return program{args: append(args, "-XX:ActiveProcessorCount=2", "-Duser.home=.", "-cp", path, classes[0])}, err
	}
}

func goProgram(protocol string) func() (program, error) {
	return func() (program, error) {
		self, err := os.Executable()
		return program{[]string{self}, []string{goDriverVariable + "=" + protocol, "ROCKETMQ_GO_LOG_LEVEL=error", "rocketmq.client.logRoot=."}}, err
	}
}

// fetch returns the directory of a client's library, and the absolute path of its driver.
func fetch(language, version, driver string) (library, script string, err error) {
	if library, err = output(exec.Command("sh", "../grpc/clients/fetch.sh", language, version)); err != nil {
		return "", "", err
	}
	script, err = filepath.Abs(filepath.Join("drivers", driver))
	return library, script, err
}

func pythonProgram(language, version string) func() (program, error) {
	return func() (program, error) {
		// A version manager's shim may depend on HOME, which each driver has its own of.
		python, err := output(exec.Command("python3", "-c", "import sys; print(sys.executable)"))
		if err != nil {
			return program{}, err
		}
		library, script, err := fetch(language, version, language+"_driver.py")
		return program{[]string{python, "-B", script}, []string{"PYTHONPATH=" + library}}, err
	}
}

func nodeProgram() (program, error) {
	if err := findTools("node", "npm"); err != nil {
		return program{}, err
	}
	library, script, err := fetch("node", "1.0.8", "driver.js")
	return program{[]string{"node", script}, []string{"NODE_PATH=" + filepath.Join(library, "node_modules")}}, err
}

// rustProgram builds a copy of the driver in the cache directory, so that all checkouts share the build.
func rustProgram() (program, error) {
	cache, err := os.UserCacheDir()
	if err := errors.Join(err, findTools("cargo", "cc")); err != nil {
		return program{}, err
	}
	dir := filepath.Join(cache, "rocketd", "clients", "rust-5.0.0")
	for _, name := range []string{"Cargo.toml", "driver.rs"} {
		text, err := os.ReadFile(filepath.Join("drivers", name))
		if err != nil {
			return program{}, err
		}
		if cached, _ := os.ReadFile(filepath.Join(dir, name)); bytes.Equal(text, cached) {
			continue // cargo compares modification times
		}
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, name), text, 0o644)); err != nil {
			return program{}, err
		}
	}
	build := exec.Command("cargo", "build", "--quiet", "--target-dir", "target")
	build.Dir = dir
	_, err = output(build)
	return program{args: []string{filepath.Join(dir, "target", "debug", "driver")}}, err
}
