// SPDX-License-Identifier: Apache-2.0

// Reads the results of tests from `go test -json` reports.

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// The actions of go test -json that end a test.
const (
	pass = "pass"
	fail = "fail"
	skip = "skip"
)

// result is the last outcome of a test.
type result struct {
	name    string // the package without the module, a space and the test; only the package if that failed by itself
	action  string // fail for a test that started and did not end
	seconds float64
	reason  string // the last line that the test logged
	output  strings.Builder
}

// results holds the results of one report by name.
type results map[string]*result

// read adds the events of a report. A test that runs again replaces its result; report/unstable judges such reruns.
func (rs results) read(dir fs.FS, file string) error {
	report, err := dir.Open(file)
	if err != nil {
		return err
	}
	defer func() { _ = report.Close() }()
	for decoder := json.NewDecoder(report); ; {
		var event struct {
			Action, Package, Test, Output string
			Elapsed                       float64
		}
		if err := decoder.Decode(&event); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if event.Package == "" {
			continue // the compiler's output
		}
		name := strings.TrimSpace(strings.TrimPrefix(event.Package, "rocketd/") + " " + event.Test)
		if event.Action == "run" && rs[name] != nil {
			maps.DeleteFunc(rs, func(other string, _ *result) bool { return within(other, name) })
		}
		if rs[name] == nil {
			rs[name] = &result{name: name, action: fail}
		}
		switch event.Action {
		case pass, fail, skip:
			rs[name].action, rs[name].seconds = event.Action, event.Elapsed
		case "output":
			rs[name].output.WriteString(event.Output)
			if _, text, ok := strings.Cut(event.Output, ".go:"); ok {
				rs[name].reason = strings.TrimSpace(strings.TrimLeft(text, "0123456789:"))
			}
		}
	}
}

// within reports whether name is the test parent or one of its subtests.
func within(name, parent string) bool { return strings.HasPrefix(name+"/", parent+"/") }

// ancestors returns the names of a test's package and of the tests that contain it.
func ancestors(name string) []string {
	pkg, test, isTest := strings.Cut(name, " ")
	if !isTest {
		return nil
	}
	names := []string{pkg}
	for i, c := range test {
		if c == '/' {
			names = append(names, pkg+" "+test[:i])
		}
	}
	return names
}

// innermost returns the results that count, in order of name. A test with subtests counts through them, so it is no pass
// if they were all skipped. A failure counts once, for the innermost test or package that has it.
func (rs results) innermost() []*result {
	hasSubtest, hasFailedSubtest := map[string]bool{}, map[string]bool{}
	for name, r := range rs {
		for _, ancestor := range ancestors(name) {
			hasSubtest[ancestor] = true
			if r.action == fail {
				hasFailedSubtest[ancestor] = true
			}
		}
	}
	var counted []*result
	for _, name := range slices.Sorted(maps.Keys(rs)) {
		isTest := strings.Contains(name, " ")
		var counts bool
		switch rs[name].action {
		case fail:
			counts = !hasFailedSubtest[name]
		case skip:
			counts = isTest
		case pass:
			counts = isTest && !hasSubtest[name]
		}
		if counts {
			counted = append(counted, rs[name])
		}
	}
	return counted
}

func (rs results) hasFailure() bool {
	for _, r := range rs {
		if r.action == fail {
			return true
		}
	}
	return false
}

// readReports returns the reports in dir by name. NAME.repeated.json continues NAME.json.
func readReports(dir fs.FS) (map[string]results, error) {
	files, err := fs.Glob(dir, "*.json")
	if err != nil {
		return nil, err
	}
	reports := map[string]results{}
	for _, file := range files {
		name, _, _ := strings.Cut(file, ".")
		if reports[name] == nil {
			reports[name] = results{}
		}
		if err := reports[name].read(dir, file); err != nil {
			return nil, err
		}
	}
	return reports, nil
}
