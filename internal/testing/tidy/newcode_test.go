// SPDX-License-Identifier: Apache-2.0

package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const (
	maxLineLength = 160

	// beforeLineChecks is the last commit without the checks of this file. Its lines are exempt until they change.
	beforeLineChecks = "a631f81e"
)

func TestNewCodeHasShortLinesAndExplicitPrecedence(t *testing.T) {
	root := moduleRoot(t)
	if err := exec.Command("git", "-C", root, "cat-file", "-e", beforeLineChecks).Run(); err != nil {
		t.Skipf("the commit %s is not in this checkout's history: run git fetch --unshallow", beforeLineChecks)
	}
	out, err := exec.Command("git", "-C", root, "grep", "-h", "", beforeLineChecks, "--", "*.go").Output()
	require.NoError(t, err)
	exempt := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		exempt[collapseSpaces(line)] = true
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > maxLineLength {
			exempt[withoutNames(line)] = true
		}
	}
	for _, f := range sources(t) {
		for _, problem := range lineProblems(f, exempt) {
			t.Error(problem)
		}
	}
}

func TestLineProblems(t *testing.T) {
	f := goFile{path: "p.go", fset: token.NewFileSet(), text: strings.Join([]string{
		"package p",
		"var _ = a && b || c",
		"var _ = (a && b) || c",
		"var _ = a ||",
		"	b && c",
		"var _ =  old && b || c",
		"//" + strings.Repeat("长", maxLineLength-2),
		"//" + strings.Repeat("x", maxLineLength-1),
		`var _ = renamed.T("` + strings.Repeat("x", maxLineLength) + `")`,
		`var _ = renamed.T("` + strings.Repeat("y", maxLineLength) + `")`,
	}, "\n")}
	var err error
	f.ast, err = parser.ParseFile(f.fset, f.path, f.text, 0)
	require.NoError(t, err)
	var places []string
	exempt := map[string]bool{"var _ = old && b || c": true, withoutNames(`var _ = old.T("` + strings.Repeat("x", maxLineLength) + `")`): true}
	for _, problem := range lineProblems(f, exempt) {
		places = append(places, strings.Fields(problem)[0])
	}
	require.ElementsMatch(t, []string{"p.go:2", "p.go:5", "p.go:8", "p.go:10"}, places)
}

// collapseSpaces keeps a line exempt when gofmt only indents or aligns it differently.
func collapseSpaces(line string) string {
	return strings.Join(strings.Fields(line), " ")
}

var stringOrName = regexp.MustCompile(`//.*|"(?:[^"\\]|\\.)*"|\w+`)

// withoutNames masks the identifiers of a line, so that a rename does not make a line that was already too long a new one.
func withoutNames(line string) string {
	return stringOrName.ReplaceAllStringFunc(collapseSpaces(line), func(word string) string {
		if word[0] == '"' || word[0] == '/' {
			return word
		}
		return "_"
	})
}

// lineProblems describes the lines that are too long, or that mix && and || without parentheses.
func lineProblems(f goFile, exempt map[string]bool) []string {
	var problems []string
	lines := strings.Split(f.text, "\n")
	report := func(number int, problem string) {
		if !exempt[collapseSpaces(lines[number-1])] {
			problems = append(problems, fmt.Sprintf("%s:%d %s", f.path, number, problem))
		}
	}
	for i, line := range lines {
		if length := utf8.RuneCountInString(line); length > maxLineLength && !exempt[withoutNames(line)] {
			report(i+1, fmt.Sprintf("has %d characters, more than %d", length, maxLineLength))
		}
	}
	for node := range ast.Preorder(f.ast) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				report(f.fset.Position(and.OpPos).Line, "mixes && and ||: name the cases, or add parentheses")
			}
		}
	}
	return problems
}
