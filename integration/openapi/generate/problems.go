package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
)

const problemPrefix = "urn:slimfaas:"

var problemType = regexp.MustCompile(`^` + problemPrefix + `([a-z-]+)$`)

// problemScanner finds problem types and their titles in source files.
type problemScanner struct {
	titles    map[string]string // by type without the prefix; empty if the code has no literal title
	constants map[string]string // the values of the Type constants in package problem, by name
}

// findProblemTypes returns the first title of each problem type that the code uses. It fails unless these are
// exactly the described types.
func findProblemTypes(source *sourceTree, described map[string]problemDescription) (map[string]string, error) {
	scanner := problemScanner{titles: map[string]string{}, constants: map[string]string{}}
	// Package problem comes first because it defines the constants and the general titles. Sync calls come next,
	// because other routes give special cases of their problems other titles.
	for _, top := range []string{"shared/api/problem", "edge/internal/synccall", "edge", "queue", "scaler", "shared"} {
		err := fs.WalkDir(os.DirFS(source.root), top, func(dir string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.IsDir() {
				return err
			}
			files, err := source.parsePackage(dir)
			for _, file := range files {
				scanner.scanFile(file)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	var errs []error
	for _, name := range sortedKeys(scanner.titles) {
		if d := described[name]; len(d.Statuses) == 0 || d.Meaning == "" || d.Action == "" {
			errs = append(errs, fmt.Errorf("problem type %s has no description", name))
		}
	}
	for _, name := range sortedKeys(described) {
		if _, ok := scanner.titles[name]; !ok {
			errs = append(errs, fmt.Errorf("problem type %s is described, but the code does not use it", name))
		}
	}
	return scanner.titles, errors.Join(errs...)
}

func (s problemScanner) scanFile(file *ast.File) {
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.BasicLit:
			s.record(s.evaluate(n), "")
		case *ast.ValueSpec:
			if file.Name.Name == "problem" && len(n.Values) == 1 && strings.HasPrefix(n.Names[0].Name, "Type") {
				s.constants[n.Names[0].Name] = s.evaluate(n.Values[0])
			}
		case *ast.CompositeLit: // Problem{Type: …, Title: …}
			fields := map[string]string{}
			for _, element := range n.Elts {
				if pair, ok := element.(*ast.KeyValueExpr); ok {
					fields[lastName(pair.Key)] = s.evaluate(pair.Value)
				}
			}
			if lastName(n.Type) == "Refusal" { // its Type lacks the prefix
				fields["Type"] = problemPrefix + fields["Type"]
			}
			s.record(fields["Type"], fields["Title"])
		case *ast.AssignStmt: // p.Type, p.Title = …, …
			fields := map[string]string{}
			for i, value := range n.Rhs {
				fields[lastName(n.Lhs[i])] = s.evaluate(value)
			}
			s.record(fields["Type"], fields["Title"])
		}
	}
}

func (s problemScanner) record(urn, title string) {
	if match := problemType.FindStringSubmatch(urn); match != nil {
		s.titles[match[1]] = cmp.Or(s.titles[match[1]], title)
	}
}

// evaluate returns the value of a string literal or of a Type constant, and "" for other expressions.
func (s problemScanner) evaluate(expr ast.Expr) string {
	if literal, ok := expr.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		value, _ := strconv.Unquote(literal.Value) // the parser has checked the syntax
		return value
	}
	return s.constants[lastName(expr)]
}

// lastName returns b for the expressions b and a.b.
func lastName(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

func renderProblemsPage(described *descriptions, titles map[string]string) []byte {
	p := newPage("Problem types")
	p.paragraph(described.ProblemsIntroduction)
	namesByStatus := map[string][]string{}
	for _, name := range sortedKeys(described.Problems) {
		for _, status := range described.Problems[name].Statuses {
			key := strconv.Itoa(status)
			namesByStatus[key] = append(namesByStatus[key], fmt.Sprintf("[`%s`](#%[1]s)", name))
		}
	}
	var rows [][]string
	for _, status := range sortedKeys(namesByStatus) {
		rows = append(rows, []string{status, strings.Join(namesByStatus[status], ", ")})
	}
	p.paragraph("## Types by status")
	p.table([]string{"Status", "Types"}, rows)
	p.paragraph("## All types")
	for _, name := range sortedKeys(described.Problems) {
		d := described.Problems[name]
		p.paragraph("### " + name)
		title := cmp.Or(titles[name], d.Title, http.StatusText(d.Statuses[0]))
		p.paragraph(fmt.Sprintf("**%d %s** (`%s`). %s", d.Statuses[0], title, problemPrefix+name, d.Meaning))
		p.paragraph("**What to do:** " + d.Action)
	}
	return p.content()
}
