// Package validate checks Kubernetes objects, Compose files and Helm values before they are deployed. It
// reports the problems with their SlimFaas annotations that `slimfaas explain` would show at run time.
package validate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// Finding is an error or warning about one line of a file.
type Finding struct {
	Line    int
	Name    string // of the function, the job or the value
	IsError bool   // false for a warning
	Text    string
}

func (f Finding) String() string {
	if f.IsError {
		return fmt.Sprintf("%d: %s: %s", f.Line, f.Name, f.Text)
	}
	return fmt.Sprintf("%d: %s: warning: %s", f.Line, f.Name, f.Text)
}

// Report is the result of checking one file.
type Report struct {
	Kind      string // the type of file, such as "a compose file"
	Functions int
	Jobs      int
	Findings  []Finding

	functions map[string]bool // names of the objects that are annotated as functions
	// unmarked has a warning for each set of SlimFaas annotations that lacks SlimFaas/Function. It is dropped
	// if the same object has that annotation elsewhere, such as on its pod template.
	unmarked  []Finding
	workloads []workload
	services  []service
}

// HasErrors reports whether any finding is an error rather than a warning.
func (r *Report) HasErrors() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.IsError })
}

// ErrLocalManifest is returned by Read for a local manifest, which package manifest checks instead.
var ErrLocalManifest = errors.New("a local manifest")

// Read checks all YAML documents of a file.
func Read(content []byte) (*Report, error) {
	r := &Report{Kind: "objects of Kubernetes", functions: map[string]bool{}}
	hasContent := false
	for documents := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			for _, finding := range r.unmarked {
				if !r.functions[finding.Name] {
					r.Findings = append(r.Findings, finding)
				}
			}
			r.Findings = append(r.Findings, r.ServiceWarnings(r)...)
			if !hasContent {
				r.Findings = append(r.Findings, Finding{Line: 1, Name: "the file", Text: "it is empty"})
			}
			return r, nil
		case err != nil:
			if line, why := typed.DiagnoseYAML(string(content)); why != "" {
				return nil, fmt.Errorf("line %d %s", line, why)
			}
			return nil, fmt.Errorf("reading the YAML: %w", err)
		}
		root := document.Content[0]
		hasContent = hasContent || root.Tag != "!!null"
		switch {
		case mappingValue(root, "functions") != nil && mappingValue(root, "apiVersion") == nil:
			return nil, ErrLocalManifest
		case isHelmValues(root):
			r.Kind = "values of the chart"
			r.checkValues(root)
		default:
			r.walk(root, "")
			if services := mappingValue(root, "services"); services != nil {
				r.Kind = "a compose file"
				r.checkDependents(services)
			} else {
				r.checkObject(root)
			}
		}
	}
}

// mappingValue returns the value of a key, or nil if n is not a mapping or lacks the key.
func mappingValue(n *yaml.Node, key string) *yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// walk checks all annotations and labels below n. name is that of the enclosing object.
func (r *Report) walk(n *yaml.Node, name string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if named := mappingValue(mappingValue(n, "metadata"), "name"); named != nil {
		name = named.Value
	}
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			r.walk(child, name)
		}
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch key, value := n.Content[i].Value, n.Content[i+1]; {
		case key == "annotations" || key == "labels":
			r.checkAnnotations(value, cmp.Or(name, "function"))
		case key == "services" && value.Kind == yaml.MappingNode: // of Compose
			for i := 0; i+1 < len(value.Content); i += 2 {
				r.walk(value.Content[i+1], value.Content[i].Value)
			}
		case !strings.HasPrefix(key, "x-"): // Compose's templates are checked where they are used
			r.walk(value, name)
		}
	}
}

// checkAnnotations checks the annotations of one object, given as a mapping or, as in Compose, a list of
// name=value.
func (r *Report) checkAnnotations(n *yaml.Node, name string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	all, slimfaasKeys := map[string]string{}, 0
	add := func(key, value string) {
		all[key] = value
		if strings.HasPrefix(strings.ToLower(key), "slimfaas/") {
			slimfaasKeys++
		}
	}
	for i, child := range n.Content {
		if n.Kind == yaml.SequenceNode {
			key, value, _ := strings.Cut(child.Value, "=")
			add(key, value)
		} else if i%2 == 1 {
			add(n.Content[i-1].Value, child.Value)
		}
	}
	if slimfaasKeys == 0 {
		return
	}
	addFindings := func(isError bool, texts ...string) {
		for _, text := range texts {
			r.Findings = append(r.Findings, Finding{Line: n.Line, Name: name, IsError: isError, Text: text})
		}
	}
	if job.Annotated(all) {
		r.Jobs++
		_, faults := job.Configuration{}.With(all)
		for _, fault := range faults {
			addFindings(true, fault.Error())
		}
		addFindings(false, job.Warnings(all)...)
		return
	}
	if function.IsFunction(all) {
		r.Functions++
		r.functions[name] = true
	} else {
		why := cmp.Or(function.DiagnoseFunctionAnnotation(all), function.AnnotationFunction+`: "true" is missing`)
		if text, given := all[function.AnnotationFunction]; given && function.DiagnoseFunctionAnnotation(all) == "" {
			why = fmt.Sprintf("%s is %q", function.AnnotationFunction, text)
		}
		r.unmarked = append(r.unmarked, Finding{
			Line: n.Line, Name: name, Text: "it has SlimFaas annotations and is no function: " + why,
		})
	}
	_, problems := function.Parse(strings.ToLower(name), all)
	addFindings(true, problems.Strings()...)
	addFindings(false, function.Warnings(strings.ToLower(name), all)...)
}

// didYouMean returns a suggestion of the closest known name, or "".
func didYouMean(name string, known []string) string {
	if near := typed.Nearest(name, known); near != "" {
		return "; did you mean " + near + "?"
	}
	return ""
}
