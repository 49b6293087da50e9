// SPDX-License-Identifier: Apache-2.0

// Package goruntime builds a program with a deterministic Go runtime. It patches temporary copies of the installed
// runtime's files and passes them to go build -overlay. Releases never use it.
package goruntime

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ErrUnsupported means that the patches do not fit the installed version of Go.
var ErrUnsupported = errors.New("the simulator does not support this version of Go")

//go:embed simulation.go.txt
var addedFile string

// Build compiles the main package pkg to the file out. The overlay is written to the empty directory dir. Go's build
// cache is keyed by contents, so all checkouts share it.
func Build(dir, pkg, out string) error {
	text, err := exec.Command("go", "env", "GOROOT", "GOVERSION").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	installed, version, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	// An overlay cannot replace files below GOMODCACHE, where downloaded toolchains are. A link gives them another path.
	root := filepath.Join(dir, "goroot")
	if err := os.Symlink(installed, root); err != nil {
		return err
	}
	files, err := apply(filepath.Join(root, "src"), patches)
	if err != nil {
		return fmt.Errorf("%s: %w", version, err)
	}
	files[filepath.Join(root, "src", "runtime", "simulation.go")] = addedFile
	overlay, err := writeOverlay(dir, files)
	if err != nil {
		return err
	}
	build := func(args ...string) error {
		cmd := exec.Command(filepath.Join(root, "bin", "go"), "build", "-trimpath", "-buildvcs=false", "-tags=sim,invariants", "-overlay", overlay)
		cmd.Args, cmd.Stderr = append(cmd.Args, args...), os.Stderr
		cmd.Env = append(os.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local", "CGO_ENABLED=0")
		return cmd.Run()
	}
	if err := build("runtime", "time", "context"); err != nil {
		return fmt.Errorf("%s: %w: the patched runtime does not compile: %w", version, ErrUnsupported, err)
	}
	return build("-o", out, pkg)
}

// apply returns the patched contents of the files below src, by path.
func apply(src string, patches []patch) (map[string]string, error) {
	files := map[string]string{}
	for _, p := range patches {
		name := filepath.Join(src, p.file)
		if _, ok := files[name]; !ok {
			text, err := os.ReadFile(name)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
			}
			files[name] = string(text)
		}
		if n := strings.Count(files[name], p.pattern); n != 1 {
			return nil, fmt.Errorf("%w: %q occurs %d times in %s; update internal/testing/sim/goruntime/patches.go", ErrUnsupported, p.pattern, n, p.file)
		}
		files[name] = strings.Replace(files[name], p.pattern, strings.ReplaceAll(p.replacement, "@", p.pattern), 1)
	}
	return files, nil
}

func writeOverlay(dir string, files map[string]string) (string, error) {
	replace := map[string]string{}
	for name, text := range files {
		replace[name] = filepath.Join(dir, filepath.Base(filepath.Dir(name))+"-"+filepath.Base(name))
		if err := os.WriteFile(replace[name], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}
