package surface

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/surface"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sourceLiterals holds the string literals in the programs' sources. They are the only complete source of
// header names and problem types.
type sourceLiterals struct {
	all          map[string]bool
	fieldNames   map[string]bool // literals in module shared that could name a field of a JSON annotation
	problemTypes map[string]bool // Type fields of Refusal (error response) literals
}

func scanSources(t *testing.T) sourceLiterals {
	t.Helper()
	literals := sourceLiterals{all: map[string]bool{}, fieldNames: map[string]bool{}, problemTypes: map[string]bool{}}
	for _, module := range []string{"edge", "queue", "scaler", "shared", "deploy"} {
		err := filepath.WalkDir(repoRoot+"/"+module, func(path string, entry fs.DirEntry, err error) error {
			name := entry.Name()
			switch {
			case err != nil:
				return err
			case entry.IsDir() && slices.Contains([]string{"testdata", "testkit", "orchestratortest", "demo-function"}, name):
				return fs.SkipDir
			case entry.IsDir(), !strings.HasSuffix(name, ".go"), strings.HasSuffix(name, "_test.go"),
				strings.HasSuffix(name, ".pb.go"):
				return nil
			}
			return literals.scanFile(path, []byte(readFile(t, path)), module == "shared")
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return literals
}

// scanFile collects the string literals of one Go file.
func (l sourceLiterals) scanFile(path string, source []byte, inSharedModule bool) error {
	files := token.NewFileSet()
	var s scanner.Scanner
	s.Init(files.AddFile(path, -1, len(source)), source, nil, 0)
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			break
		}
		if kind != token.STRING {
			continue
		}
		text, err := strconv.Unquote(literal)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		l.all[text] = true
		if inSharedModule && fieldNamePattern.MatchString(text) {
			l.fieldNames[text] = true
		}
	}
	if !bytes.Contains(source, []byte("Refusal{")) {
		return nil
	}
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		return fmt.Errorf("reading the refusals: %w", err)
	}
	ast.Inspect(file, l.visitRefusal)
	return nil
}

// visitRefusal is an ast.Inspect visitor that records the problem type of each Refusal literal.
func (l sourceLiterals) visitRefusal(n ast.Node) bool {
	literal, ok := n.(*ast.CompositeLit)
	if !ok {
		return true
	}
	kind, _ := literal.Type.(*ast.Ident)
	if selected, ok := literal.Type.(*ast.SelectorExpr); ok {
		kind = selected.Sel
	}
	if kind == nil || kind.Name != "Refusal" {
		return true
	}
	for _, elt := range literal.Elts {
		if pair, ok := elt.(*ast.KeyValueExpr); ok && fmt.Sprint(pair.Key) == "Type" {
			if text, ok := stringLiteral(pair.Value); ok {
				l.problemTypes[text] = true
			}
		}
	}
	return true
}

func stringLiteral(n ast.Expr) (string, bool) {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}

var (
	headerPattern = regexp.MustCompile(`^(?:(?:X-)?Slim[Ff]aas-[A-Z][A-Za-z-]*[a-z]|` +
		`Idempotency-Key|Prefer|Preference-Applied|Outcome|Server-Timing|Retry-After)$`)
	problemPattern    = regexp.MustCompile(`^urn:slimfaas:[a-z][a-z0-9-]*$`)
	annotationPattern = regexp.MustCompile(`^SlimFaas/[A-Za-z]+$`)
	fieldNamePattern  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9]{1,39}$`)
)

// removedAnnotation was removed from SlimFaas for .NET. It appears in the sources only for a warning.
const removedAnnotation = "SlimFaas/ExcludeDeploymentsFromVisibilityPrivate"

// addFacts adds entries of the public API ("facts") for the headers, problem types and annotations among the
// literals, and for the function defaults.
func (l sourceLiterals) addFacts(facts Facts) {
	for text := range l.all {
		switch {
		case headerPattern.MatchString(text):
			facts.Add("header %s", strings.ToLower(text))
		case problemPattern.MatchString(text):
			facts.Add("problem %s", text)
		case annotationPattern.MatchString(text) && text != removedAnnotation:
			// An invalid value makes the parser describe the type that it expects.
			expectation := describeExpectedValue(text, "\x01?", text)
			if strings.HasPrefix(expectation, "JSON") {
				facts.Add("annotation %s | JSON", text)
			} else {
				addAnnotationType(facts, text, expectation)
			}
		}
	}
	for text := range l.problemTypes {
		facts.Add("problem urn:slimfaas:%s", text)
	}
	for fact := range functionDefaults() {
		facts[fact] = true
	}
	for key := range facts {
		if name, ok := strings.CutPrefix(key, "annotation "); ok && strings.HasSuffix(name, " | JSON") {
			l.addAnnotationFields(facts, strings.TrimSuffix(name, " | JSON"), "", func(inner string) string { return inner })
		}
	}
}

// addStructFacts adds JSON schemas derived from types of module shared: the value of
// SCALER_JOBS_CONFIGURATION and the output of `local status`.
func addStructFacts(facts Facts) {
	for _, fact := range surface.DescribeJSON("value SCALER_JOBS_CONFIGURATION", struct {
		Configurations job.Configurations
		Schedules      map[string][]job.Schedule
	}{}) {
		name, fieldType, _ := strings.Cut(fact, " | ")
		fieldType, _, _ = strings.Cut(fieldType, ",")
		facts.Add("%s | %s", name, strings.TrimSuffix(fieldType, surface.NullableSuffix))
	}
	for _, fact := range surface.DescribeJSON("json local status", wire.LocalStatus{}) {
		facts[fact] = true
	}
}

// describeExpectedValue sets an annotation to value and returns what the parser's problem or warning says it
// expected at key. It returns "" if the parser accepts the value.
func describeExpectedValue(annotation, value, key string) string {
	_, problems := function.Parse("f", map[string]string{annotation: value})
	for _, p := range problems {
		if p.Key == key {
			return p.Want
		}
	}
	for _, warning := range function.Warnings("f", map[string]string{annotation: value}) {
		if _, expectation, ok := strings.Cut(warning, ": expected "); ok && strings.HasPrefix(warning, key+"=") {
			return expectation
		}
	}
	return ""
}

var enumPattern = regexp.MustCompile(`^\w+(?: or \w+)+$`)

// addAnnotationType adds the type of an annotation or one of its fields, given the parser's description in
// expectation. Numeric limits are left out, because they may be relaxed.
func addAnnotationType(facts Facts, name, expectation string) {
	kind := surface.Text
	switch {
	case strings.HasPrefix(expectation, "a JSON array"):
		kind = surface.Array
	case strings.HasPrefix(expectation, "a whole number"):
		kind = "whole number"
	case strings.HasPrefix(expectation, "a number"):
		kind = surface.Number
	case strings.HasPrefix(expectation, "true or false"):
		kind = surface.Boolean
	case enumPattern.MatchString(expectation):
		for _, word := range strings.Split(expectation, " or ") {
			facts.Add("annotation %s word %s", name, word)
		}
	}
	facts.Add("annotation %s | %s", name, kind)
}

// unknownFields returns the fields under key that the parser warns about as unknown when the annotation is
// set to text.
func unknownFields(annotation, text, key string) map[string]bool {
	found := map[string]bool{}
	for _, warning := range function.Warnings("f", map[string]string{annotation: text}) {
		if rest, ok := strings.CutPrefix(warning, "unknown field "+key+"."); ok {
			name, _, _ := strings.Cut(rest, " ")
			found[name] = true
		}
	}
	return found
}

// addAnnotationFields adds the fields of the object at path in a JSON annotation. It tries every candidate
// name and keeps those that the parser knows. wrap embeds the object's JSON in a complete annotation value.
func (l sourceLiterals) addAnnotationFields(facts Facts, annotation, path string, wrap func(string) string) {
	const batchSize = 25 // at most 32 warnings are given
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(l.fieldNames)), batchSize) {
		object := map[string]any{}
		for _, name := range batch {
			object[name] = nil
		}
		text, err := json.Marshal(object)
		if err != nil {
			panic(err) // a map of nils always encodes
		}
		unknown := unknownFields(annotation, wrap(string(text)), annotation+path)
		for _, name := range batch {
			if !unknown[name] {
				l.addAnnotationField(facts, annotation, path+"."+name, func(inner string) string {
					return wrap(`{"` + name + `":` + inner + `}`)
				})
			}
		}
	}
}

// addAnnotationField adds the field at path, and its nested fields if it is an object or an array of objects.
func (l sourceLiterals) addAnnotationField(facts Facts, annotation, path string, wrap func(string) string) {
	if strings.Count(path, ".") > 8 {
		panic(path + " has no end")
	}
	// No object has a field named "nobodys", so the parser warns about it exactly where it expects an object.
	const probe = `{"nobodys":0}`
	if unknownFields(annotation, wrap(probe), annotation+path)["nobodys"] {
		facts.Add("annotation %s %s | object", annotation, path[1:])
		l.addAnnotationFields(facts, annotation, path, wrap)
		return
	}
	if unknownFields(annotation, wrap("["+probe+"]"), annotation+path+"[0]")["nobodys"] {
		facts.Add("annotation %s %s | array of objects", annotation, path[1:])
		l.addAnnotationFields(facts, annotation, path+"[0]", func(inner string) string { return wrap("[" + inner + "]") })
		return
	}
	addAnnotationType(facts, annotation+" "+strings.ReplaceAll(path[1:], "[0]", "[]"),
		describeExpectedValue(annotation, wrap(probe), annotation+path))
}

// functionDefaults returns the defaults of a function without annotations, and of empty JSON annotations.
func functionDefaults() Facts {
	facts := Facts{}
	spec, _ := function.Parse("f", map[string]string{
		function.AnnotationFunction: "true", function.AnnotationConfiguration: "{}", function.AnnotationHealth: "{}",
		function.AnnotationScale: `{"Triggers":[{}]}`, function.AnnotationSchedule: `{"Default":{}}`,
	})
	text, err := json.Marshal(spec)
	var decoded any
	if err == nil {
		err = json.Unmarshal(text, &decoded)
	}
	if err != nil {
		panic(err) // a Specification always round-trips
	}
	walkJSONLeaves(decoded, "", func(path, value string) { facts.Add("function default %s | %s", path, value) })
	return facts
}

// toJSON encodes a value that was decoded from JSON or YAML.
func toJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// walkJSONLeaves calls visit with the path and JSON text of each leaf of value.
func walkJSONLeaves(value any, path string, visit func(path, value string)) {
	switch v := value.(type) {
	case map[string]any:
		for name, elem := range v {
			walkJSONLeaves(elem, strings.TrimPrefix(path+"."+name, "."), visit)
		}
	case []any:
		if len(v) > 0 && jsonTypeName(v[0]) == surface.Object {
			for i, elem := range v {
				walkJSONLeaves(elem, fmt.Sprintf("%s[%d]", path, i), visit)
			}
			return
		}
		visit(path, toJSON(v))
	default:
		visit(path, toJSON(v))
	}
}
