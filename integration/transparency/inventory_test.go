package transparency

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// requestPath lists the directories, with their subdirectories, and the files that a sync request passes through.
var requestPath = []string{
	"shared/httpserver", "shared/util/socket", "edge/internal/proxy", "edge/internal/synccall", "edge/internal/replica",
	"edge/internal/wake", "edge/internal/limit", "edge/internal/ports", "edge/internal/route/validate",
	"shared/util/rawsocket", "edge/internal/app/settings.go",
}

// An inventory has the numeric constants of the request path, such as "httpserver.HeaderTimeout", and the edge's
// numeric settings, such as "EDGE_IDLE_TIMEOUT".
type inventory struct {
	expressions map[string]string
	isScaled    map[string]bool // the constant is passed to timescale.Of
}

func readInventory(t *testing.T) inventory {
	inv := inventory{map[string]string{}, map[string]bool{}}
	for _, root := range requestPath {
		harness.Must(t, filepath.WalkDir("../../"+root, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || matches(`(_test|_other|_darwin|_windows)\.go$`, path) {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				inv.add(file)
			}
			return err
		}))
	}
	maps.DeleteFunc(inv.expressions, func(name, _ string) bool {
		_, isNumber := inv.evaluate(name)
		return !isNumber
	})
	return inv
}

func (inv inventory) add(file *ast.File) {
	qualify := func(name string) string {
		if strings.Contains(name, ".") {
			return name
		}
		return file.Name.Name + "." + name
	}
	for node := range ast.Preorder(file) {
		if d, ok := node.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, spec := range d.Specs {
				for i, value := range spec.(*ast.ValueSpec).Values {
					name := qualify(spec.(*ast.ValueSpec).Names[i].Name)
					text := strings.ReplaceAll(types.ExprString(value), `len("\r\n")`, "2")
					inv.expressions[name] = identifier.ReplaceAllStringFunc(text, qualify)
				}
			}
		}
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.CallExpr:
			if types.ExprString(node.Fun) == "timescale.Of" {
				inv.isScaled[qualify(types.ExprString(node.Args[0]))] = true
			}
		case *ast.Field:
			if node.Tag != nil {
				tag := reflect.StructTag(strings.Trim(node.Tag.Value, "`"))
				inv.expressions["EDGE_"+tag.Get("env")] = tag.Get("envDefault")
			}
		}
	}
}

var identifier = regexp.MustCompile(`\b[A-Za-z][\w.]*`)

var units = map[string]string{"time.Millisecond": "1ms", "time.Second": "1s", "time.Minute": "1m", "time.Hour": "1h"}

// evaluate returns the value in the source code. Durations are in nanoseconds.
func (inv inventory) evaluate(name string) (value int, isNumber bool) {
	expression, ok := inv.expressions[name]
	if unit, isUnit := units[name]; isUnit {
		expression = unit
	} else if !ok {
		return 0, false
	}
	if d, err := time.ParseDuration(expression); err == nil {
		return int(d), true
	}
	expression = identifier.ReplaceAllStringFunc(expression, func(name string) string {
		if value, ok := inv.evaluate(name); ok {
			return strconv.Itoa(value)
		}
		return "?"
	})
	result, err := types.Eval(token.NewFileSet(), nil, token.NoPos, expression)
	if err != nil || result.Value == nil || strings.Contains(expression, "'") {
		return 0, false
	}
	number := constant.ToInt(result.Value)
	if number.Kind() != constant.Int {
		return 0, false
	}
	exact, _ := constant.Int64Val(number)
	return int(exact), true
}

// value returns the value in the edge under test.
func (inv inventory) value(name string) int {
	if short, ok := shortSettings[name]; ok && !isFullSize {
		inv = inventory{expressions: map[string]string{name: short}}
	}
	if name == "EDGE_CALLER_IDLE_TIMEOUT" { // its default reaches timescale.Of in a variable
		return int(callerIdleTimeout)
	}
	value, isNumber := inv.evaluate(name)
	if !isNumber {
		panic(name + " is in limits, but the request path has no such constant or setting")
	}
	const minScaled = 5 * time.Second // as in package timescale
	if d := time.Duration(value); inv.isScaled[name] && d > minScaled {
		return int(max(shortened(d), minScaled))
	}
	return value
}
