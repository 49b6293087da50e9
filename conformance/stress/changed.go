// SPDX-License-Identifier: Apache-2.0

// Finds the tests that are new or have changed since a commit.

package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// declaration is a top-level function, method, type, variable or constant of a test file.
type declaration struct {
	names  []string
	text   string
	uses   map[string]bool // all identifiers in it
	isTest bool
}

func git(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

// changedTests returns the tests of the working tree that differ from base, by directory.
func changedTests(base string) (map[string][]string, error) {
	modified, err := git("diff", "--name-only", base, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	added, err := git("ls-files", "--others", "--exclude-standard", "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	dirs := map[string]bool{}
	for file := range strings.FieldsSeq(modified + added) {
		dirs[path.Dir(file)] = true
	}
	tests := map[string][]string{}
	for dir := range dirs {
		before, err := declarationsAt(base, dir)
		if err != nil {
			return nil, err
		}
		now, err := currentDeclarations(dir)
		if err != nil {
			return nil, err
		}
		if names := affectedTests(before, now); len(names) > 0 {
			tests[dir] = names
		}
	}
	return tests, nil
}

func declarationsAt(commit, dir string) ([]declaration, error) {
	files, err := git("ls-tree", "--name-only", commit, dir+"/")
	if err != nil {
		return nil, err
	}
	var all []declaration
	for file := range strings.FieldsSeq(files) {
		if !strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := git("show", commit+":"+file)
		if err != nil {
			return nil, err
		}
		if all, err = appendDeclarations(all, file, source); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// currentDeclarations reads the test files that are compiled on this platform.
func currentDeclarations(dir string) ([]declaration, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	var all []declaration
	for _, file := range files {
		if compiled, err := build.Default.MatchFile(dir, filepath.Base(file)); err != nil {
			return nil, err
		} else if !compiled {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if all, err = appendDeclarations(all, file, string(source)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func appendDeclarations(all []declaration, name, source string) ([]declaration, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, node := range file.Decls {
		d := declaration{names: declaredNames(node), text: source[node.Pos()-file.FileStart : node.End()-file.FileStart], uses: map[string]bool{}}
		if f, ok := node.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name != "TestMain" {
			d.isTest = strings.HasPrefix(f.Name.Name, "Test") || strings.HasPrefix(f.Name.Name, "Fuzz")
		}
		for child := range ast.Preorder(node) {
			if identifier, ok := child.(*ast.Ident); ok {
				d.uses[identifier.Name] = true
			}
		}
		all = append(all, d)
	}
	return all, nil
}

func declaredNames(node ast.Decl) (names []string) {
	switch node := node.(type) {
	case *ast.FuncDecl:
		names = append(names, node.Name.Name)
	case *ast.GenDecl:
		for _, spec := range node.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				names = append(names, spec.Name.Name)
			case *ast.ValueSpec:
				for _, name := range spec.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "_" })
}

// affectedTests returns the tests whose text is new, or that use a declaration whose text is new, also through others.
// It matches by name and not by type, so it can select more tests than necessary.
func affectedTests(before, now []declaration) []string {
	known := map[string]bool{}
	for _, d := range before {
		known[d.text] = true
	}
	var pending []string
	for _, d := range now {
		if !known[d.text] {
			pending = append(pending, d.names...)
		}
	}
	seen, tests := map[string]bool{}, map[string]bool{}
	for len(pending) > 0 {
		name := pending[0]
		pending = pending[1:]
		if seen[name] {
			continue
		}
		seen[name] = true
		for _, d := range now {
			if !d.uses[name] { // a declaration also contains its own name
				continue
			}
			pending = append(pending, d.names...)
			if d.isTest {
				tests[d.names[0]] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(tests))
}
