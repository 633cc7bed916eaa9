package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strings"
)

// handlerPackages are the packages that read the query of a request to the edge.
var handlerPackages = []string{
	"edge/internal/httpapi", "shared/api/logquery", "queue/internal/httpapi", "queue/internal/dataapi",
	"queue/internal/streamapi",
	"edge/internal/httpapi/asyncapi", "edge/internal/httpapi/dataapi", "edge/internal/httpapi/eventapi",
	"edge/internal/httpapi/jobapi", "edge/internal/httpapi/logapi", "edge/internal/httpapi/operatorapi",
	"edge/internal/httpapi/statusapi", "edge/internal/httpapi/streamapi", "edge/internal/httpapi/wakeapi",
	"edge/internal/httpapi/workerapi",
}

// checkQueryParameters fails if a handler reads a query parameter that no operation has. The route table does
// not list parameters, so it cannot tell which operation the parameter belongs to.
func checkQueryParameters(source *sourceTree, described map[string]parameterDescription) error {
	isKnown := map[string]bool{}
	for key, d := range described {
		if d.In == "query" {
			isKnown[strings.ToLower(d.name(key))] = true // the data routes ignore case
		}
	}
	var errs []error
	for _, dir := range handlerPackages {
		files, err := source.parsePackage(dir)
		errs = append(errs, err)
		for _, file := range files {
			for node := range ast.Preorder(file) {
				if name := queryParameterReadBy(node); name != "" && !isKnown[strings.ToLower(name)] {
					errs = append(errs, fmt.Errorf("query parameter %s has no description", name))
				}
			}
		}
	}
	return errors.Join(errs...)
}

// queryParameterReadBy returns the name in an expression such as query.Get("name"), r.URL.Query().Has("name")
// or values["name"], and "" for other nodes.
func queryParameterReadBy(node ast.Node) string {
	var container, key ast.Expr
	switch n := node.(type) {
	case *ast.IndexExpr:
		container = n.X
		key = n.Index
	case *ast.CallExpr:
		if method, ok := n.Fun.(*ast.SelectorExpr); ok && len(n.Args) == 1 {
			container = method.X
			key = n.Args[0]
		}
	}
	if call, ok := container.(*ast.CallExpr); ok {
		container = call.Fun
	}
	literal, ok := key.(*ast.BasicLit)
	isQuery := slices.Contains([]string{"query", "values", "Query", "ParseQuery"}, lastName(container))
	if !ok || literal.Kind != token.STRING || !isQuery {
		return ""
	}
	return strings.Trim(literal.Value, `"`)
}
