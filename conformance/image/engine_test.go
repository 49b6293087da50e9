// SPDX-License-Identifier: Apache-2.0

// Package image builds the container image with podman and runs it the way users run the Apache RocketMQ image.
// Containers, images and networks live in a temporary directory and a private network namespace. No registry is
// contacted: the Dockerfile's base images are built from this machine's busybox and Go.
package image

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

const (
	name    = "rocketd"       // image name
	timeout = 5 * time.Minute // long enough for a busy machine
	poll    = 50 * time.Millisecond
)

// state is podman's storage directory.
var state string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "rocketd-image-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	state = dir
	code := target.Alone(m, fetch)
	if err := errors.Join(removeContainers(), os.RemoveAll(state)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// fetch downloads what the tests need, before they lose network access.
func fetch() error {
	if out, err := exec.Command("go", "list", "-deps", "rocketd/cmd/rocketd").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return target.FetchExamples()
}

// podman returns a podman command. It uses runc because crun does not work on every host.
func podman(args ...string) *exec.Cmd {
	own := []string{"--root", filepath.Join(state, "storage"), "--runroot", filepath.Join(state, "run"),
		"--network-config-dir", filepath.Join(state, "networks"), "--cgroup-manager", "cgroupfs", "--runtime", "runc"}
	return exec.Command("podman", append(own, args...)...)
}

// output runs a podman command and returns its standard output.
func output(args ...string) (string, error) {
	cmd := podman(args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("podman %s: %w: %s%s", args[0], err, out, stderr.String())
	}
	return strings.TrimSpace(string(out)), err
}

func mustOutput(t *testing.T, args ...string) string {
	t.Helper()
	out, err := output(args...)
	require.NoError(t, err)
	return out
}

func removeContainers() error {
	if _, err := os.Stat(filepath.Join(state, "storage")); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	_, err := output("rm", "--all", "--force", "--time", "0")
	return err
}

// requireImage builds the image once, or skips the test if that is not possible.
func requireImage(t *testing.T) {
	t.Helper()
	target.RequireAlone(t)
	for _, tool := range []string{"podman", "runc", "busybox"} {
		if _, err := exec.LookPath(tool); err != nil {
			if os.Getenv("CI") != "" {
				t.Fatalf("%s is missing, and CI is set", tool)
			}
			t.Skipf("skipped: %s is not on the PATH", tool)
		}
	}
	if os.Getuid() != 0 {
		t.Skip("skipped: the containers need root")
	}
	require.NoError(t, build())
}

var build = sync.OnceValue(func() error {
	began := time.Now()
	base, err := busybox()
	if err != nil {
		return err
	}
	if err := importImage(base, "busybox:1.38"); err != nil {
		return err
	}
	env, err := exec.Command("go", "env", "GOROOT", "GOMODCACHE", "GOCACHE").Output()
	if err != nil {
		return err
	}
	paths := strings.Fields(string(env))
	if err := addPrograms(base, "bash", "curl", "ldd"); err != nil {
		return err
	}
	if err := importImage(base, "golang:1.27", "PATH=/usr/local/go/bin:/bin", "GOMODCACHE=/modules", "GOCACHE=/cache", "GOPROXY=off"); err != nil {
		return err
	}
	in, err := target.Checkout(state)
	if err != nil {
		return err
	}
	_, err = output("build", "--pull=never", "--isolation", "chroot", "--format", "docker", "--tag", name,
		"--volume", paths[0]+":/usr/local/go:ro", "--volume", paths[1]+":/modules", "--volume", paths[2]+":/cache", in.Root)
	fmt.Printf("built the image in %v\n", time.Since(began).Round(time.Second))
	return err
})

// busybox creates the root file system of an image that contains only busybox.
func busybox() (string, error) {
	program, err := exec.LookPath("busybox")
	if err != nil {
		return "", err
	}
	root := filepath.Join(state, "busybox")
	bin := filepath.Join(root, "bin")
	tmp := filepath.Join(root, "tmp")
	if err := errors.Join(os.MkdirAll(bin, 0o755), os.Mkdir(filepath.Join(root, "root"), 0o700), os.Mkdir(tmp, 0o755), os.Chmod(tmp, 0o777|fs.ModeSticky)); err != nil {
		return "", err
	}
	applets, err := exec.Command(program, "--list").Output()
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(program)
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(bin, "busybox"), text, 0o755); err != nil { //nolint:gosec // a program
		return "", err
	}
	for applet := range strings.FieldsSeq(string(applets)) {
		if err := os.Symlink("busybox", filepath.Join(bin, applet)); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	return root, nil
}

// addPrograms copies host programs and their libraries into root. The Dockerfile takes them from the golang image.
func addPrograms(root string, names ...string) error {
	const certificates = "/etc/ssl/certs/ca-certificates.crt"
	files := map[string]string{certificates: certificates} // path in the image -> path on the host
	for _, name := range names {
		program, err := exec.LookPath(name)
		if err != nil {
			return err
		}
		files["/bin/"+name] = program
		libraries, _ := exec.Command("ldd", program).Output() // fails for scripts, which have no libraries
		for word := range strings.FieldsSeq(string(libraries)) {
			if strings.HasPrefix(word, "/") {
				files[word] = word
			}
		}
	}
	for there, here := range files {
		text, err := os.ReadFile(here)
		if err != nil {
			return err
		}
		at := filepath.Join(root, there)
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, text, 0o755)); err != nil { //nolint:gosec // programs
			return err
		}
	}
	return nil
}

// importImage creates an image from the files under root, with the given environment variables.
func importImage(root, image string, env ...string) error {
	arguments := []string{"import", "--quiet"}
	for _, variable := range env {
		arguments = append(arguments, "--change", "ENV "+variable)
	}
	tar := exec.Command("tar", "-C", root, "-c", ".")
	files, err := tar.StdoutPipe()
	if err != nil {
		return err
	}
	load := podman(append(arguments, "-", "docker.io/library/"+image)...)
	load.Stdin = files
	if err := tar.Start(); err != nil {
		return err
	}
	out, err := load.CombinedOutput()
	if err != nil {
		return fmt.Errorf("importing %s: %w: %s", image, err, out)
	}
	_, _ = io.Copy(io.Discard, files)
	return tar.Wait()
}
