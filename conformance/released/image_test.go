// SPDX-License-Identifier: Apache-2.0

package released

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	readByProgram = regexp.MustCompile(`(?:Getenv|env)\("([A-Z_]+)"\)`)
	readByScript  = regexp.MustCompile(`\$\{?([A-Z][A-Z_]+)`)
	setByImage    = regexp.MustCompile(`(?m)^(?:ENV)?\s+([A-Z][A-Z_]+)=`)
)

// withoutHost replaces the commands with which layout.sh would need root, or the host's bash, curl and CA certificates.
const withoutHost = `chown() { :; }; command() { echo "$2"; }; ldd() { echo /ld-linux; }
cp() { if [ "$1" = -L ]; then for to; do :; done; : >"$to/${2##*/}"; else env cp "$@"; fi; }
`

// image lays out the container image with empty binaries. It returns the paths in the image and the environment
// variables that the image sets or reads.
func image(t *testing.T) (lines []string) {
	root, release, files := moduleRoot(t), t.TempDir(), t.TempDir()
	for _, args := range [][]string{
		{`go() { while [ $# -gt 1 ]; do [ "$1" != -o ] || : >"$2"; shift; done; }; . "$0"`, "packaging/tree", "linux", "amd64", release},
		{withoutHost + `. "$0"`, "packaging/image/layout.sh", release, files},
	} {
		cmd := exec.Command("sh", append([]string{"-c"}, args...)...)
		cmd.Dir = root
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	collect := func(variables *regexp.Regexp, text string) {
		for _, found := range variables.FindAllStringSubmatch(text, -1) {
			lines = append(lines, "environment "+found[1])
		}
	}
	for _, dir := range []string{"cmd", "tools", "broker", "namesrv", "remoting"} {
		require.NoError(t, filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			collect(readByProgram, string(text))
			return err
		}))
	}
	dockerfile, err := os.ReadFile(filepath.Join(root, "Dockerfile"))
	require.NoError(t, err)
	collect(setByImage, string(dockerfile))
	require.NoError(t, filepath.WalkDir(files, func(path string, file fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, files)
		if err != nil || name == "" || strings.HasPrefix(name, "/usr/lib/") { // libraries differ between systems
			return err
		}
		lines = append(lines, "image "+name)
		if text, err := os.ReadFile(path); err == nil && (strings.HasPrefix(string(text), "#!") || strings.HasSuffix(name, ".sh")) {
			collect(readByScript, string(text))
		}
		return nil
	}))
	slices.Sort(lines)
	return slices.Compact(lines)
}
