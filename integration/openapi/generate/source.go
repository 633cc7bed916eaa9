package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"strings"
)

const modulePrefix = "github.com/slimfaas/slimfaas/"

// sourceTree parses the repository's packages on demand.
type sourceTree struct {
	root     string
	packages map[string][]*ast.File // by directory, relative to root
}

func newSourceTree(root string) *sourceTree {
	return &sourceTree{root: root, packages: map[string][]*ast.File{}}
}

// parsePackage returns the files in a directory, without tests.
func (t *sourceTree) parsePackage(dir string) ([]*ast.File, error) {
	if files, ok := t.packages[dir]; ok {
		return files, nil
	}
	names, err := filepath.Glob(filepath.Join(t.root, dir, "*.go"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		t.packages[dir] = append(t.packages[dir], file)
	}
	return t.packages[dir], nil
}

// goType is a type expression, with the package and file that give the names in it their meaning.
type goType struct {
	expr ast.Expr
	dir  string
	file *ast.File
}

// with returns another expression of the same file.
func (g goType) with(expr ast.Expr) goType { return goType{expr, g.dir, g.file} }

// qualifiedName returns "directory.Type" for an expression that names a type.
func (g goType) qualifiedName() string {
	switch e := g.expr.(type) {
	case *ast.Ident:
		return g.dir + "." + e.Name
	case *ast.SelectorExpr:
		for _, spec := range g.file.Imports {
			importPath := strings.Trim(spec.Path.Value, `"`)
			localName := path.Base(importPath)
			if spec.Name != nil {
				localName = spec.Name.Name
			}
			if localName == fmt.Sprint(e.X) {
				return strings.TrimPrefix(importPath, modulePrefix) + "." + e.Sel.Name
			}
		}
	}
	return fmt.Sprintf("%T", g.expr)
}

// findType returns the definition of "directory.Type", or parses a struct type literal.
func (t *sourceTree) findType(name string) (goType, error) {
	if strings.HasPrefix(name, "struct") {
		expr, err := parser.ParseExpr(name)
		return goType{expr: expr, file: &ast.File{}}, err
	}
	dir, typeName, _ := strings.Cut(name, ".")
	files, err := t.parsePackage(dir)
	if err != nil {
		return goType{}, err
	}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.Name == typeName {
				return goType{spec.Type, dir, file}, nil
			}
		}
	}
	return goType{}, fmt.Errorf("type %s does not exist in the repository", name)
}
