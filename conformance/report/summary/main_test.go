// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// report returns the JSON for events of the package rocketd/p. Each is an action, a test and an output.
func report(events ...string) string {
	var text strings.Builder
	for _, event := range events {
		action, rest, _ := strings.Cut(event, " ")
		test, output, _ := strings.Cut(rest, " ")
		fmt.Fprintf(&text, `{"Action":%q,"Package":"rocketd/p","Test":%q,"Output":%q}`+"\n", action, test, output)
	}
	return text.String()
}

func TestSummary(t *testing.T) {
	type files = map[string]string
	failure := report("output TestA/x got 2", "fail TestA/x", "fail TestA", "fail")
	for name, c := range map[string]struct {
		files        files
		counts, text string
	}{
		"a test whose subtests were skipped is no pass": {
			files{"p.json": report("output TestA/x a_test.go:7: needs java", "skip TestA/x", "pass TestA", "pass TestB", "pass")},
			"1 passed, 0 failed, 1 skipped", "p TestA/x: needs java",
		},
		"a failure counts once": {
			files{"p.json": failure, "parts": "failed p: 1 s"}, "0 passed, 1 failed, 0 skipped", "FAILED:\n  p TestA/x\n",
		},
		"a test fails after its subtests": {
			files{"p.json": report("pass TestA/x", "fail TestA", "fail")}, "1 passed, 1 failed, 0 skipped", "FAILED:\n  p TestA\n",
		},
		"a test does not end": {
			files{"p.json": report("run TestA")}, "0 passed, 1 failed, 0 skipped", "FAILED:\n  p TestA\n",
		},
		"a package does not compile": {
			files{"p.json": report("start", "fail")}, "0 passed, 1 failed, 0 skipped", "FAILED:\n  p\n",
		},
		"a part fails without a failed test": {
			files{"p.json": "", "parts": "failed p: 1 s"}, "0 passed, 1 failed, 0 skipped", "FAILED:\n  p: 1 s\n",
		},
		"parts without reports": {
			files{"parts": "passed build: 1 s\nfailed lint: 1 s\nskipped sim: 1 s"}, "1 passed, 1 failed, 1 skipped", "FAILED:\n  lint",
		},
		"a repeated package replaces its results": {
			files{"p.json": report("run TestA", "run TestA/x", "fail"), "p.repeated.json": report("run TestA", "pass TestA", "pass")},
			"1 passed, 0 failed, 0 skipped", "PASSED",
		},
		"a stage names a test that was renamed": {
			files{"p.json": report("pass TestA", "pass"), "required": "p TestA\np TestB"}, "1 passed, 1 failed, 0 skipped", "p TestB: .ci/stages",
		},
		"a stage names a test that was skipped": {
			files{"p.json": report("skip TestA", "pass"), "required": "p TestA"}, "0 passed, 1 failed, 1 skipped", "p TestA: .ci/stages",
		},
		"a corrected result": {
			files{"p.json": failure, "parts": "failed p: 1 s", "corrected": "p TestA got 2"},
			"0 passed, 0 failed, 0 skipped", "was wrong:\n  p TestA/x\n",
		},
		"two corrected results in one test": {
			files{"p.json": failure, "corrected": "p TestA got 2\np TestA got"}, "0 passed, 0 failed, 0 skipped", "was wrong:\n  p TestA/x\n",
		},
		"a corrected test fails for another reason": {
			files{"p.json": failure, "corrected": "p TestA got 3"}, "0 passed, 2 failed, 0 skipped", "did not fail in this way",
		},
		"nothing has run": {files{"parts": ""}, "0 passed, 1 failed, 0 skipped", "no part has run"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := fstest.MapFS{"parts": {Data: []byte("passed p: 1 s")}}
			for file, text := range c.files {
				dir[file] = &fstest.MapFile{Data: []byte(text)}
			}
			s, err := summarize(dir)
			require.NoError(t, err)
			var out strings.Builder
			s.print(&out)
			require.Contains(t, out.String(), c.text)
			require.Regexp(t, "\n"+c.counts+"\n$", out.String())
		})
	}
}
