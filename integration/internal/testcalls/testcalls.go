// Package testcalls finds the tests that use a function, by reading their source.
package testcalls

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Find returns the sorted names of the tests and fuzz targets in dir that use one of the functions, directly or through
// helpers in the directory's test files. A name such as "testkit.Timeout" matches only that package's function.
// Helpers and methods with the same name are not told apart, so the result may have too many tests.
func Find(dir string, functions ...string) ([]string, error) {
	usersByName, err := readUsers(dir)
	if err != nil {
		return nil, err
	}
	var tests []string
	isVisited := map[string]bool{}
	for pending := slices.Clone(functions); len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if isVisited[name] {
			continue
		}
		isVisited[name] = true
		pending = append(pending, usersByName[name]...)
		if strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") {
			tests = append(tests, name)
		}
	}
	slices.Sort(tests)
	return tests, nil
}

// readUsers maps each name in the directory's test files to the functions and variables whose declarations contain it.
func readUsers(dir string) (map[string][]string, error) {
	names, err := fs.Glob(os.DirFS(dir), "*_test.go")
	if err != nil {
		return nil, fmt.Errorf("listing the tests in %s: %w", dir, err)
	}
	usersByName := map[string][]string{}
	addUser := func(user string, declaration ast.Node) {
		for _, name := range namesIn(declaration) {
			usersByName[name] = append(usersByName[name], user)
		}
	}
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("reading the tests: %w", err)
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				addUser(node.Name.Name, node)
				return false
			case *ast.ValueSpec:
				for _, variable := range node.Names {
					addUser(variable.Name, node)
				}
				return false
			}
			return true
		})
	}
	return usersByName, nil
}

// namesIn returns the identifiers in a declaration, and its selectors of the form "package.Name".
func namesIn(declaration ast.Node) (names []string) {
	for node := range ast.Preorder(declaration) {
		switch node := node.(type) {
		case *ast.Ident:
			names = append(names, node.Name)
		case *ast.SelectorExpr:
			if qualifier, ok := node.X.(*ast.Ident); ok {
				names = append(names, qualifier.Name+"."+node.Sel.Name)
			}
		}
	}
	return names
}
