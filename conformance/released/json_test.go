// SPDX-License-Identifier: Apache-2.0

package released

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

// jsonMembers returns the JSON members that each mqadmin command prints. It derives them from the types that the
// command's functions write, without running the command.
func jsonMembers(t *testing.T) (lines []string) {
	const need = packages.NeedName | packages.NeedImports | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo
	loaded, err := packages.Load(&packages.Config{Mode: need, Dir: moduleRoot(t)}, "rocketd/tools/mqadmin")
	require.NoError(t, err)
	require.Empty(t, loaded[0].Errors)
	info, writers := loaded[0].TypesInfo, map[types.Object]*writer{}
	for _, file := range loaded[0].Syntax {
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				writers[info.Defs[fn.Name]] = writerOf(fn, info)
			}
		}
	}
	for _, w := range writers {
		if w.command == "" {
			continue
		}
		for reached, i := []*writer{w}, 0; i < len(reached); i++ {
			for _, member := range reached[i].members {
				lines = append(lines, "mqadmin "+w.command+" json "+member)
			}
			for _, name := range reached[i].uses {
				// Some commands refer to another command for its help text.
				if used := writers[name]; used != nil && used.command == "" && !slices.Contains(reached, used) {
					reached = append(reached, used)
				}
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// writer is a function of package admin.
type writer struct {
	command string         // the mqadmin command that the function defines, if any
	uses    []types.Object // the objects that the function refers to
	members []string       // the JSON members that the function writes
}

var (
	writtenMember = regexp.MustCompile(`\\"(\w+)\\":`)
	writesJSON    = regexp.MustCompile(`^(report|write|export)$`)
	anything      = types.Universe.Lookup("any").Type()
)

func writerOf(fn *ast.FuncDecl, info *types.Info) *writer {
	w := new(writer)
	add := func(value types.Type) { w.members = append(w.members, membersOf(value, "")...) }
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			w.uses = append(w.uses, info.Uses[n])
		case *ast.BasicLit:
			for _, found := range writtenMember.FindAllStringSubmatch(n.Value, -1) {
				w.members = append(w.members, found[1])
			}
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok && key.Name == "name" && strings.HasSuffix(fn.Name.Name, "Command") {
				w.command = strings.Trim(n.Value.(*ast.BasicLit).Value, `"`)
			}
		case *ast.CallExpr:
			if called, ok := n.Fun.(*ast.SelectorExpr); ok && writesJSON.MatchString(called.Sel.Name) {
				for _, arg := range n.Args {
					add(info.TypeOf(arg))
				}
			}
		case *ast.CompositeLit: // []any{value}
			if types.Identical(info.TypeOf(n), types.NewSlice(anything)) {
				for _, value := range n.Elts {
					add(info.TypeOf(value))
				}
			}
		case *ast.AssignStmt: // var found any; found, err = value()
			if values, ok := info.TypeOf(n.Rhs[0]).(*types.Tuple); ok && types.Identical(info.TypeOf(n.Lhs[0]), anything) {
				add(values.At(0).Type())
			}
		}
		return true
	})
	return w
}

// membersOf returns the JSON members of a type, including nested ones.
func membersOf(value types.Type, within string) (names []string) {
	switch value := value.Underlying().(type) {
	case interface{ Elem() types.Type }: // a pointer, a list or a map
		return membersOf(value.Elem(), within)
	case *types.Struct:
		for i := range value.NumFields() {
			field := value.Field(i)
			name, _, _ := strings.Cut(reflect.StructTag(value.Tag(i)).Get("json"), ",")
			switch {
			case name == "-" || !field.Exported() && !field.Embedded():
			case name == "" && field.Embedded():
				names = append(names, membersOf(field.Type(), within)...)
			default:
				name = within + cmp.Or(name, field.Name())
				names = append(append(names, name), membersOf(field.Type(), name+".")...)
			}
		}
	}
	return names
}
