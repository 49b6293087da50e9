// SPDX-License-Identifier: Apache-2.0

package tidy

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// machineSpecific matches paths and registry hosts that are valid only on one developer's machine.
var machineSpecific = regexp.MustCompile(`/work/|\.\./shared|/root/|/home/[a-z]+/(go|src)|proxy\.golang\.org|repo1?\.maven|/tmp/(team|jpeer|tools)`)

// mounts matches the volume paths of containers that run as root.
var mounts = regexp.MustCompile(`/root/(logs|namesrv|rocketmq|store)\b`)

func TestFilesHaveNoMachineSpecificPaths(t *testing.T) {
	root := moduleRoot(t)
	out, err := exec.Command("git", "-C", root, "grep", "-InE", "--untracked", machineSpecific.String(), "--", ".",
		":!internal/testing/tidy/words_test.go", ":!*.jsonl", ":!go.sum").Output()
	if err != nil {
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit)
		require.Equal(t, 1, exit.ExitCode(), "git grep: %s", exit.Stderr)
	}
	for line := range strings.Lines(string(out)) {
		if machineSpecific.MatchString(mounts.ReplaceAllString(line, "")) {
			t.Errorf("path of a machine or host of a registry in the project: %s", line)
		}
	}
}

// The server binary contains no code that starts a process, which rules out remote command execution as in
// CVE-2023-33246. One library imports os/exec, for a credentials provider that the linker drops.
func TestServersCannotStartPrograms(t *testing.T) {
	const credentials = "github.com/minio/minio-go/v7/pkg/credentials"
	goCommand := func(env []string, args ...string) string {
		cmd := exec.Command("go", args...)
		var stderr strings.Builder
		cmd.Env, cmd.Dir, cmd.Stderr = append(cmd.Environ(), env...), filepath.Clean(moduleRoot(t)), &stderr
		out, err := cmd.Output()
		require.NoError(t, err, "go %v: %s", args, &stderr)
		return string(out)
	}
	for _, system := range []string{"linux", "darwin", "windows"} {
		importers := map[string][]string{}
		const format = `{{$p := .}}{{range .Imports}}{{.}} {{$p.ImportPath}}{{"\n"}}{{end}}`
		for line := range strings.Lines(goCommand([]string{"GOOS=" + system}, "list", "-deps", "-f", format, "./cmd/rocketd")) {
			imported, by, _ := strings.Cut(strings.TrimSpace(line), " ")
			importers[imported] = append(importers[imported], by)
		}
		require.Contains(t, importers["rocketd/broker"], "rocketd/cmd/rocketd")
		require.Empty(t, importers["plugin"], system)
		require.Equal(t, []string{credentials}, importers["os/exec"], system)
		require.ElementsMatch(t, []string{"github.com/minio/minio-go/v7", "rocketd/store/archive/s3"}, importers[credentials], system)
	}

	binary := filepath.Join(t.TempDir(), "rocketd.exe")
	goCommand(nil, "build", "-ldflags=-w", "-o", binary, "./cmd/rocketd")
	symbols := goCommand(nil, "tool", "nm", binary)
	for _, present := range []string{" main.main\n", " syscall.", " os.", " " + credentials + "."} {
		require.NotEqual(t, -1, strings.Index(symbols, present), "the symbol table lacks %q", present)
	}
	require.Empty(t, startsProcess.FindAllString(symbols, -1))
}

// startsProcess matches the symbols of every way in which the standard library and x/sys start or replace a process.
var startsProcess = regexp.MustCompile(`(?m) _?(os/exec\.|plugin\.|os\.[sS]tartProcess|` +
	`(syscall|golang\.org/x/sys/\w+)\.(StartProcess|[fF]orkExec|forkAndExec|Exec|exec|CreateProcess|ShellExecute)).*$`)
