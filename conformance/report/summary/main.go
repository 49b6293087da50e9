// SPDX-License-Identifier: Apache-2.0

// Command summary prints the result of a run of bin/test, and exits with 1 if anything failed. It writes the closing
// line to the file counts too. Its argument is the run's directory, with the `go test -json` reports and these files:
//
//	parts      a line for each part: passed, failed or skipped, its name, a colon and its times
//	required   lines of a package and a prefix, which must match a test that ran
//	corrected  lines of a package, a test that must fail, and a text that its output must contain
//	not-run    lines that describe what the run left out
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const slowestShown = 10

// summary has one line for each test or part, by outcome.
type summary struct {
	passed, failed, skipped []string
	corrected               []string // failed as the file corrected expects
	parts, slowest, notRun  []string
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: summary DIRECTORY")
		os.Exit(2)
	}
	s, err := summarize(os.DirFS(os.Args[1]))
	if err == nil {
		s.print(os.Stdout)
		err = os.WriteFile(filepath.Join(os.Args[1], "counts"), []byte(s.counts()+"\n"), 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "summary:", err)
		os.Exit(2)
	}
	if len(s.failed) > 0 {
		os.Exit(1)
	}
}

func summarize(dir fs.FS) (*summary, error) {
	reports, err := readReports(dir)
	if err != nil {
		return nil, err
	}
	var tests []*result
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		tests = append(tests, reports[name].innermost()...)
	}
	lists := map[string][]string{}
	for _, file := range []string{"parts", "required", "corrected", "not-run"} {
		text, err := fs.ReadFile(dir, file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		lists[file] = strings.FieldsFunc(string(text), func(c rune) bool { return c == '\n' })
	}
	s := &summary{parts: lists["parts"], notRun: lists["not-run"]}
	s.addTests(tests, lists["corrected"])
	for _, prefix := range lists["required"] {
		if !slices.ContainsFunc(tests, func(r *result) bool { return r.action != skip && strings.HasPrefix(r.name, prefix) }) {
			s.failed = append(s.failed, prefix+": .ci/stages names this test, but it did not run")
		}
	}
	s.addParts(reports)
	slices.SortStableFunc(tests, func(a, b *result) int { return cmp.Compare(b.seconds, a.seconds) })
	for _, r := range tests[:min(len(tests), slowestShown)] {
		s.slowest = append(s.slowest, fmt.Sprintf("%s: %.0f s", r.name, r.seconds))
	}
	return s, nil
}

func (s *summary) addTests(tests []*result, corrected []string) {
	used := map[string]bool{}
	for _, r := range tests {
		switch r.action {
		case pass:
			s.passed = append(s.passed, r.name)
		case skip:
			s.skipped = append(s.skipped, r.name+": "+strings.TrimPrefix(r.reason, "skipped: "))
		case fail:
			for _, line := range corrected {
				used[line] = used[line] || r.failedAs(line)
			}
			if slices.ContainsFunc(corrected, r.failedAs) {
				s.corrected = append(s.corrected, r.name)
			} else {
				s.failed = append(s.failed, r.name)
			}
		}
	}
	for _, line := range corrected {
		if !used[line] {
			s.failed = append(s.failed, "listed as a corrected result, but did not fail in this way: "+line)
		}
	}
}

// failedAs reports whether a line of the file corrected describes this failure.
func (r *result) failedAs(line string) bool {
	fields := strings.SplitN(line, " ", 3)
	return len(fields) == 3 && within(r.name, fields[0]+" "+fields[1]) && strings.Contains(r.output.String(), fields[2])
}

// addParts counts a part without a report, such as the linter, as one test. A part with a report counts only if it
// failed although no test did.
func (s *summary) addParts(reports map[string]results) {
	for _, line := range s.parts {
		verdict, rest, _ := strings.Cut(line, " ")
		name, _, _ := strings.Cut(rest, ":")
		report, hasReport := reports[strings.ReplaceAll(name, "/", "-")]
		switch verdict {
		case "passed":
			if !hasReport {
				s.passed = append(s.passed, name)
			}
		case "skipped":
			s.skipped = append(s.skipped, name+": see its output above")
		default:
			if !report.hasFailure() {
				s.failed = append(s.failed, rest)
			}
		}
	}
	if len(s.parts) == 0 {
		s.failed = append(s.failed, "no part has run")
	}
}

func (s *summary) print(out io.Writer) {
	list := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(out, "%s:\n  %s\n", title, strings.Join(lines, "\n  "))
		}
	}
	list("The slowest tests", s.slowest)
	list("Parts", s.parts)
	list("Skipped", s.skipped)
	list("Failed as listed, because the release's result was wrong", s.corrected)
	list("LEFT OUT", s.notRun)
	list("FAILED", s.failed)
	if len(s.failed) == 0 {
		fmt.Fprintln(out, "PASSED")
	}
	fmt.Fprintln(out, s.counts())
}

func (s *summary) counts() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", len(s.passed), len(s.failed), len(s.skipped))
}
