// Package validate reads files that people write for others: objects of Kubernetes, compose files, values of the chart. It tells
// of their SlimFaas annotations what `slimfaas explain` would tell once they run.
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

// Finding is a word on one line of a file.
type Finding struct {
	Line  int
	Name  string // of the function, the job or the value
	Wrong bool   // else it is a warning
	Text  string
}

func (f Finding) String() string {
	if f.Wrong {
		return fmt.Sprintf("%d: %s: %s", f.Line, f.Name, f.Text)
	}
	return fmt.Sprintf("%d: %s: warning: %s", f.Line, f.Name, f.Text)
}

// Report is what a file has.
type Report struct {
	Kind      string // in words
	Functions int
	Jobs      int
	Findings  []Finding

	functions map[string]bool // names of those that say so
	without   []Finding       // annotations that do not. Those of a Deployment may stand beside those of its pods
	workloads []workload
	services  []service
}

// Broken says whether something is wrong, and not only odd.
func (r *Report) Broken() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Wrong })
}

// ErrLocal is the error of a local manifest, which package manifest reads.
var ErrLocal = errors.New("a local manifest")

// Read looks at all documents of a file.
func Read(content []byte) (*Report, error) {
	r := &Report{Kind: "objects of Kubernetes", functions: map[string]bool{}}
	some := false
	for documents := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			for _, finding := range r.without {
				if !r.functions[finding.Name] {
					r.Findings = append(r.Findings, finding)
				}
			}
			r.Findings = append(r.Findings, r.SelectedBy(r)...)
			if !some {
				r.Findings = append(r.Findings, Finding{Line: 1, Name: "the file", Text: "it is empty"})
			}
			return r, nil
		case err != nil:
			if line, why := typed.Unreadable(string(content)); why != "" {
				return nil, fmt.Errorf("line %d %s", line, why)
			}
			return nil, fmt.Errorf("reading the YAML: %w", err)
		}
		root := document.Content[0]
		some = some || root.Tag != "!!null"
		switch {
		case member(root, "functions") != nil && member(root, "apiVersion") == nil:
			return nil, ErrLocal
		case isValues(root):
			r.Kind = "values of the chart"
			r.values(root)
		default:
			r.look(root, "")
			if services := member(root, "services"); services != nil {
				r.Kind = "a compose file"
				r.checkDependents(services)
			} else {
				r.checkObject(root)
			}
		}
	}
}

// member of a mapping; nil: there is none.
func member(n *yaml.Node, key string) *yaml.Node {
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

// look goes through a document. name is that of the object around n.
func (r *Report) look(n *yaml.Node, name string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if named := member(member(n, "metadata"), "name"); named != nil {
		name = named.Value
	}
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			r.look(child, name)
		}
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch key, value := n.Content[i].Value, n.Content[i+1]; {
		case key == "annotations" || key == "labels":
			r.annotations(value, cmp.Or(name, "function"))
		case key == "services" && value.Kind == yaml.MappingNode: // of Compose
			for i := 0; i+1 < len(value.Content); i += 2 {
				r.look(value.Content[i+1], value.Content[i].Value)
			}
		case !strings.HasPrefix(key, "x-"): // Compose's templates count where they are used
			r.look(value, name)
		}
	}
}

// annotations of one object: a mapping, or a list of name=value as Compose has it.
func (r *Report) annotations(n *yaml.Node, name string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	all, ours := map[string]string{}, 0
	add := func(key, value string) {
		all[key] = value
		if strings.HasPrefix(strings.ToLower(key), "slimfaas/") {
			ours++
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
	if ours == 0 {
		return
	}
	say := func(wrong bool, texts ...string) {
		for _, text := range texts {
			r.Findings = append(r.Findings, Finding{Line: n.Line, Name: name, Wrong: wrong, Text: text})
		}
	}
	if job.Annotated(all) {
		r.Jobs++
		_, faults := job.Configuration{}.With(all)
		for _, fault := range faults {
			say(true, fault.Error())
		}
		say(false, job.Warnings(all)...)
		return
	}
	if function.IsFunction(all) {
		r.Functions++
		r.functions[name] = true
	} else {
		why := cmp.Or(function.Unclear(all), function.AnnotationFunction+`: "true" is missing`)
		if text, given := all[function.AnnotationFunction]; given && function.Unclear(all) == "" {
			why = fmt.Sprintf("%s is %q", function.AnnotationFunction, text)
		}
		r.without = append(r.without, Finding{
			Line: n.Line, Name: name, Text: "it has SlimFaas annotations and is no function: " + why,
		})
	}
	_, problems := function.Parse(strings.ToLower(name), all)
	say(true, problems.Strings()...)
	say(false, function.Warnings(strings.ToLower(name), all)...)
}

// nearly says which of the known names was probably meant.
func nearly(name string, known []string) string {
	if near := typed.Nearest(name, known); near != "" {
		return "; did you mean " + near + "?"
	}
	return ""
}
