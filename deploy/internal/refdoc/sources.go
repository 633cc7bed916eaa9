package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	annotationPattern = regexp.MustCompile(`^SlimFaas/\w+$`)
	fieldPattern      = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9]+$`)
	metricPattern     = regexp.MustCompile(`^(slimfaas|http_requests?)_\w*[a-z]$`)
)

// inventory lists what the code defines.
type inventory struct {
	annotations []string
	// metricHelp holds the help text of each metric, by module and name.
	metricHelp map[string]map[string]string
	// fieldCandidates are the string literals of package function that could name a field of a JSON annotation.
	fieldCandidates []string
	// metricLabels holds the label names of each metric, by program and name.
	metricLabels map[string]map[string]string
}

// scanRepository reads the Go sources of the programs, and asks those in binDir for their metrics.
func scanRepository(ctx context.Context, root, binDir string) (*inventory, error) {
	code := &inventory{metricHelp: map[string]map[string]string{}, metricLabels: map[string]map[string]string{}}
	for _, program := range programs {
		labels, err := listMetricLabels(ctx, filepath.Join(binDir, program))
		if err != nil {
			return nil, err
		}
		code.metricLabels[program] = labels
	}
	for _, module := range []string{"edge", "queue", "scaler", "shared", "deploy"} {
		code.metricHelp[module] = map[string]string{}
		err := filepath.WalkDir(filepath.Join(root, module), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			code.addFile(module, file)
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read the sources of %s: %w", module, err)
		}
	}
	slices.Sort(code.annotations)
	code.annotations = slices.Compact(code.annotations)
	slices.Sort(code.fieldCandidates)
	code.fieldCandidates = slices.Compact(code.fieldCandidates)
	return code, nil
}

// addFile records the annotations that a file names and the metrics that it defines. A metric is defined by
// a call such as newDesc(name, help, …), or by a literal such as GaugeOpts{Name: name, Help: help}.
func (c *inventory) addFile(module string, file *ast.File) {
	addMetric := func(name, help string) {
		if metricPattern.MatchString(name) {
			c.metricHelp[module][name] = help
		}
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.BasicLit:
			text := stringValue(node)
			if annotationPattern.MatchString(text) {
				c.annotations = append(c.annotations, text)
			}
			if file.Name.Name == "function" && fieldPattern.MatchString(text) {
				c.fieldCandidates = append(c.fieldCandidates, text)
			}
		case *ast.CallExpr:
			if len(node.Args) >= 2 && strings.HasSuffix(calleeName(node), "Desc") {
				addMetric(stringValue(node.Args[0]), stringValue(node.Args[1]))
			}
		case *ast.CompositeLit:
			addMetric(stringField(node, "Name"), stringField(node, "Help"))
		}
	}
}

func calleeName(call *ast.CallExpr) string {
	switch callee := call.Fun.(type) {
	case *ast.Ident:
		return callee.Name
	case *ast.SelectorExpr:
		return callee.Sel.Name
	}
	return ""
}

// stringField returns the stringValue of the named field of a struct literal.
func stringField(literal *ast.CompositeLit, name string) string {
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			if key, ok := pair.Key.(*ast.Ident); ok && key.Name == name {
				return stringValue(pair.Value)
			}
		}
	}
	return ""
}

// stringValue returns the value of a string literal or a concatenation of literals, and "" for any other
// expression.
func stringValue(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(expr.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if left, right := stringValue(expr.X), stringValue(expr.Y); left != "" && right != "" {
			return left + right
		}
	}
	return ""
}
