// SPDX-License-Identifier: Apache-2.0

package released

import (
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// TestReleasedGoAPIStays checks the packages that users import. All other packages may change freely.
func TestReleasedGoAPIStays(t *testing.T) {
	config := &packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: moduleRoot(t)}
	loaded, err := packages.Load(config, "rocketd/rmqtest", "rocketd/rmqtest/grpctest", "rocketd/once")
	require.NoError(t, err)
	var lines []string
	for _, pkg := range loaded {
		require.Empty(t, pkg.Errors)
		for _, name := range pkg.Types.Scope().Names() {
			if object := pkg.Types.Scope().Lookup(name); object.Exported() {
				lines = append(lines, declarations(object)...)
			}
		}
	}
	slices.Sort(lines)
	requireAllRemain(t, "testdata/api.txt", lines, "users' programs compile against these")
}

// declarations describes an exported name. The fields and methods of a type have their own lines, so that it can gain more.
// An interface has one line, because a new method would break its implementations.
func declarations(object types.Object) []string {
	name := object.Pkg().Path() + "." + object.Name()
	if constant, ok := object.(*types.Const); ok {
		return []string{name + " const " + typeString(object.Type()) + " = " + constant.Val().ExactString()}
	}
	if _, ok := object.(*types.TypeName); !ok {
		return []string{name + " " + typeString(object.Type())}
	}
	lines := []string{name + " type " + typeString(object.Type().Underlying())}
	if fields, ok := object.Type().Underlying().(*types.Struct); ok {
		lines[0] = name + " type struct"
		for field := range fields.Fields() {
			if field.Exported() {
				lines = append(lines, name+"."+field.Name()+" field "+typeString(field.Type()))
			}
		}
	}
	for _, method := range typeutil.IntuitiveMethodSet(object.Type(), nil) {
		if method.Obj().Exported() {
			lines = append(lines, name+"."+method.Obj().Name()+" "+typeString(method.Type()))
		}
	}
	return lines
}

// typeString leaves out the names of a function's parameters and results, on which no caller depends.
func typeString(t types.Type) string {
	if fn, ok := t.(*types.Signature); ok && fn.TypeParams() == nil {
		unnamed := func(tuple *types.Tuple) *types.Tuple {
			var vars []*types.Var
			for v := range tuple.Variables() {
				vars = append(vars, types.NewParam(v.Pos(), nil, "", v.Type()))
			}
			return types.NewTuple(vars...)
		}
		t = types.NewSignatureType(nil, nil, nil, unnamed(fn.Params()), unnamed(fn.Results()), fn.Variadic())
	}
	return types.TypeString(t, (*types.Package).Name)
}
