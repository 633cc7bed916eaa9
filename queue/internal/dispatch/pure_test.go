package dispatch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The package has two layers: the assigner decides where and when calls are delivered, and the Dispatcher
// drives it. This test checks that each file belongs to one layer. Only files with methods of Dispatcher may
// do I/O, read the clock or start goroutines. All other files hold decision logic, which takes the time as an
// argument and must not refer to the Dispatcher.
func TestAssignerIsPure(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	forbiddenImports := []string{"context", "log/slog", "net", "net/http", "os", "sync", "sync/atomic"}
	clockFuncs := []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"}
	dispatcherFileCount := 0
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if receivers := receiverTypes(file); slices.Contains(receivers, "Dispatcher") {
			dispatcherFileCount++
			if slices.Contains(receivers, "assigner") {
				t.Errorf("%s has methods of Dispatcher and of assigner: move one kind to a file of its own", name)
			}
			continue
		}
		for _, i := range file.Imports {
			if path := strings.Trim(i.Path.Value, `"`); slices.Contains(forbiddenImports, path) {
				t.Errorf("%s holds decision logic but imports %s, which only files with methods of Dispatcher may", name, path)
			}
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s holds decision logic but starts a goroutine", name)
			case *ast.Ident:
				if n.Name == "Dispatcher" {
					t.Errorf("%s holds decision logic but refers to Dispatcher", name)
				}
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clockFuncs, n.Sel.Name) {
					t.Errorf("%s holds decision logic but calls time.%s: take the time as an argument", name, n.Sel.Name)
				}
			}
			return true
		})
	}
	if dispatcherFileCount == 0 || dispatcherFileCount == len(files) {
		t.Errorf("%d of %d files have methods of Dispatcher, want some but not all: has the type been renamed?",
			dispatcherFileCount, len(files))
	}
}

// receiverTypes returns the names of the types that have methods in a file.
func receiverTypes(file *ast.File) (names []string) {
	for _, d := range file.Decls {
		f, ok := d.(*ast.FuncDecl)
		if !ok || f.Recv == nil {
			continue
		}
		typ := f.Recv.List[0].Type
		if p, ok := typ.(*ast.StarExpr); ok {
			typ = p.X
		}
		if name, ok := typ.(*ast.Ident); ok {
			names = append(names, name.Name)
		}
	}
	return names
}
