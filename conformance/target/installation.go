// SPDX-License-Identifier: Apache-2.0

// Runs the launcher scripts in bin/ with a separate HOME (Installation), and downloads the Java jars (Jars).

package target

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// Installation is a rocketd directory with the launcher scripts in bin/, plus the HOME and environment to run them
// with.
type Installation struct {
	Root string // the directory that contains bin/
	Home string // HOME, and the working directory of commands
	Env  []string
}

// Checkout returns the source tree of these tests as an installation.
func Checkout(home string) (Installation, error) {
	dir, err := root()
	if err != nil {
		return Installation{}, err
	}
	env, err := caches()
	return Installation{Root: dir, Home: home, Env: env}, err
}

// Command returns the command that runs a launcher script with args.
func (in Installation) Command(script string, args ...string) *exec.Cmd {
	line := append([]string{"sh", filepath.Join(in.Root, "bin", script)}, args...)
	if script == "tools.sh" {
		line = Prioritized(line...)
	}
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = in.Home
	cmd.Env = append(append(os.Environ(), in.Env...), "HOME="+in.Home)
	cmd.SysProcAttr = diesWithParent()
	return cmd
}

// root returns the root directory of the checkout.
var root = sync.OnceValues(func() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "conformance", "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("the working directory is not inside a checkout of rocketd")
		}
		dir = filepath.Dir(dir)
	}
})

// caches returns environment variables for the existing caches of Go and Maven, so that a launcher under another HOME
// does not download and build everything again.
var caches = sync.OnceValues(func() ([]string, error) {
	out, err := exec.Command("go", "env", "GOCACHE", "GOMODCACHE").Output()
	if err != nil {
		return nil, err
	}
	user, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return []string{"GOCACHE=" + lines[0], "GOMODCACHE=" + lines[1], "XDG_CACHE_HOME=" + user}, nil
})

// Jars returns the directory with the jars of conformance/javaclient/NAME/pom.xml. They are downloaded once per
// machine.
func Jars(name string) (string, error) {
	dir, err := root()
	if err != nil {
		return "", err
	}
	cmd := exec.Command("sh", filepath.Join(dir, "conformance", "javaclient", "fetch.sh"), name)
	cmd.Stderr = os.Stderr
	lib, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("fetching the jars of %s: %w", name, err)
	}
	return strings.TrimSpace(string(lib)), nil
}

// ClassPath compiles Java sources against Jars(name), and returns a class path with both. The classes are cached per
// machine, in a directory whose name contains a checksum of the sources.
func ClassPath(name string, sources ...string) (string, error) {
	lib, err := Jars(name)
	if err != nil {
		return "", err
	}
	var texts []byte
	for _, file := range sources {
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		texts = fmt.Appendf(texts, "%s %d\n%s", file, len(text), text)
	}
	sum := sha256.Sum256(texts)
	jars, classes := filepath.Join(lib, "*"), fmt.Sprintf("%s-classes-%x", lib, sum[:6])
	if _, err := os.Stat(classes); err == nil {
		return classes + ":" + jars, nil
	}
	part, err := os.MkdirTemp(filepath.Dir(lib), "classes-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(part) }() // a leftover is never used
	args := append([]string{"-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-proc:none", "-d", part, "-cp", jars}, sources...)
	if text, err := exec.Command("javac", args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("compiling against %s: %w\n%s", name, err, text)
	}
	// Another test may have compiled the same classes first.
	if err := os.Rename(part, classes); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	return classes + ":" + jars, nil
}

// FetchExamples downloads and builds the examples that tools.sh runs, for tests that will have no network (see Alone).
func FetchExamples() error {
	in, err := Checkout(os.TempDir())
	if err != nil {
		return err
	}
	if out, err := in.Command("tools.sh", "none").CombinedOutput(); !strings.Contains(string(out), "Unknown class") {
		return fmt.Errorf("tools.sh: %w: %s", err, out)
	}
	if _, err := exec.LookPath("mvn"); err != nil {
		return nil
	}
	_, err = Jars("quickstart")
	return err
}
