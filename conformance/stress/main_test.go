// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const committed = `package p
import "testing"
const limit = 1
func helper() int { return limit }
func TestThroughHelper(t *testing.T) { helper() }
func TestEdited(t *testing.T) { t.Log(1) }
func TestUntouched(t *testing.T) { t.Fail() }
`

func write(t *testing.T, file, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
}

// enterRepository changes to a new repository with one commit.
func enterRepository(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "go.mod", "module rocketd\n")
	write(t, raceSkipFile, "# comment\n\nTestSlow\n")
	write(t, "p/p_test.go", committed)
	for _, command := range []string{"init", "add --all", "-c user.name=test -c user.email=test commit -m first"} {
		_, err := git(strings.Fields(command)...)
		require.NoError(t, err)
	}
}

func TestNewAndChangedTestsAreSelected(t *testing.T) {
	enterRepository(t)
	jobs, err := plan("HEAD")
	require.NoError(t, err)
	require.Empty(t, jobs)

	write(t, "p/p_test.go", strings.ReplaceAll(committed, "1", "2"))
	write(t, "p/new_test.go", "package p\nfunc TestNew() {}\nfunc TestSlow() {}\n")
	jobs, err = plan("HEAD")
	require.NoError(t, err)
	require.Equal(t, []*job{
		{dir: "p", race: true, tests: []string{"TestEdited", "TestNew", "TestThroughHelper"}},
		{dir: "p", tests: []string{"TestSlow"}},
	}, jobs)

	_, err = plan("typo")
	require.ErrorContains(t, err, "typo")
}

func TestSkipsAndAFailureInALaterRoundAreReported(t *testing.T) {
	enterRepository(t)
	write(t, "p/new_test.go", `package p
import ("os"; "testing")
func TestSlow(t *testing.T) {
	t.Run("java", func(t *testing.T) { t.Skip() })
	if os.Mkdir("first", 0755) != nil && os.Mkdir("second", 0755) != nil {
		t.Fatal("the third run")
	}
}`)
	var out strings.Builder
	err := stress(&out, options{base: "HEAD", rounds: 5, limit: time.Hour})
	require.ErrorContains(t, err, "round 3 failed")
	require.Contains(t, out.String(), "the third run")
	require.Contains(t, out.String(), "2 of 5 rounds passed\n  skipped, so not tested: TestSlow/java")
}
