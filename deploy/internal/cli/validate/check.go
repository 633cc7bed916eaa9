// Package validate checks Kubernetes objects, Compose files and Helm values before they are deployed. It
// reports the problems with their SlimFaas annotations that `slimfaas explain` would show at run time. The
// annotations declare a workload to be a function (a service that SlimFaas scales) or a job.
//
// # Compose files
//
// The check must see the labels that Compose gives a container, and name the line of each problem. Compose's library,
// compose-go, loads the services and replaces the variables in their labels. It returns no lines, so each value gets
// the line of the same key in the file. A file that the library cannot load is checked as written, with a warning.
//
// The price is a second YAML parser in the command, and that a problem in an extended or included file is reported at a
// line of the file that was given. Loading a whole project, as Compose does, would refuse override files, and files
// whose required variables are set only on the server.
package validate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Finding is an error or warning about one line of a file.
type Finding struct {
	Line    int
	Name    string // of the function, the job or the Helm value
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
	FileKind      string // the type of file, such as "a Compose file"
	FunctionCount int
	JobCount      int
	Findings      []Finding
	Functions     []string // a line about each function of a Compose file

	isCompose       bool            // the current document is a Compose file
	objectNamespace string          // of the current Kubernetes object
	functionNames   map[string]bool // names of the objects that are annotated as functions
	functionByPort  map[int]string  // the first function that claims each port of SlimFaas/Listen
	declarations    []declaration   // in the order of the file
	// missingFunctionWarnings has a warning for each set of SlimFaas annotations that lacks
	// SlimFaas/Function. A warning is dropped if the same object has that annotation elsewhere, such as on
	// its pod template.
	missingFunctionWarnings []Finding
	// functionWorkloads and services are the file's Kubernetes workloads that are functions, and its
	// Services. ServiceBypassWarnings uses them to find a Service that sends requests to a function's pods
	// directly, bypassing SlimFaas.
	functionWorkloads []workload
	services          []service
	// tcpTargets are the functions to which the file's Services give a TCP port.
	tcpTargets []metadata
}

// HasErrors reports whether any finding is an error rather than a warning.
func (r *Report) HasErrors() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.IsError })
}

// ErrLocalManifest is returned by CheckFile for a slimfaas.local.yaml, which must be checked with the
// manifest package instead.
var ErrLocalManifest = errors.New("a local manifest")

// CheckFile validates all YAML documents in the content of a file.
func CheckFile(ctx context.Context, content []byte, source Source) (*Report, error) {
	r := &Report{FileKind: "Kubernetes objects", functionNames: map[string]bool{}, functionByPort: map[int]string{}}
	hasContent := false
	anchors := anchorResolver{sizes: map[*yaml.Node]int{}}
	for documents := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			for _, finding := range r.missingFunctionWarnings {
				if !r.functionNames[finding.Name] {
					r.Findings = append(r.Findings, finding)
				}
			}
			r.checkGroupDependencies()
			// Passing r itself checks the functions against the Services of the same file.
			r.Findings = append(r.Findings, r.ServiceBypassWarnings(r)...)
			if !hasContent {
				r.Findings = append(r.Findings, Finding{Line: 1, Name: "the file", Text: "it is empty"})
			}
			return r, nil
		case err != nil:
			// Prefer a plain explanation of a common mistake, such as a tab, to the parser's error.
			if line, reason := userinput.DiagnoseYAML(string(content)); reason != "" {
				return nil, fmt.Errorf("line %d %s", line, reason)
			}
			return nil, fmt.Errorf("reading the YAML: %w", err)
		}
		root := document.Content[0]
		hasContent = hasContent || root.Tag != "!!null"
		if isLocalManifest(root) {
			return nil, ErrLocalManifest
		}
		if _, err := anchors.resolve(root); err != nil {
			return nil, err
		}
		r.checkDocument(ctx, root, source)
	}
}

func (r *Report) checkDocument(ctx context.Context, root *yaml.Node, source Source) {
	if mappingValue(root, "include") != nil && mappingValue(root, "services") == nil {
		root.Content = append(root.Content, stringNode("services"), &yaml.Node{Kind: yaml.MappingNode, Line: root.Line})
	}
	services := mappingValue(root, "services")
	r.isCompose = services != nil
	switch {
	case isHelmValues(root):
		r.FileKind = "Helm chart values"
		r.checkHelmValues(root)
	case r.isCompose:
		r.FileKind = "a Compose file"
		r.resolveCompose(ctx, root, source)
		r.checkNestedAnnotations(root, "")
		project := newComposeProject(root)
		r.checkComposeDependsOn(project)
		r.checkComposeJobNames(services)
		r.checkComposeJobRetries(services)
		r.checkComposeAliases(services)
		r.checkComposeSettings(services)
		r.checkComposeStartSteps(project)
		r.checkComposeProject(project)
		r.checkComposeHosts(project)
	default:
		r.checkNestedAnnotations(root, "")
		r.checkKubernetesObject(root)
	}
	r.checkJobsSettings(root)
}

// isLocalManifest reports whether a document declares functions, jobs or processes. In the chart's values, jobs is
// a boolean.
func isLocalManifest(root *yaml.Node) bool {
	jobs := mappingValue(root, "jobs")
	return mappingValue(root, "apiVersion") == nil && (mappingValue(root, "functions") != nil ||
		mappingValue(root, "processes") != nil || (jobs != nil && jobs.Kind == yaml.MappingNode))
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

// indexMapping returns the mappingValue of each key, for a mapping in which many keys are looked up.
func indexMapping(n *yaml.Node) map[string]*yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	values := make(map[string]*yaml.Node, len(n.Content)/2)
	for i := len(n.Content) - 2; i >= 0; i -= 2 { // of repeated keys, the first takes precedence
		values[n.Content[i].Value] = n.Content[i+1]
	}
	return values
}

// checkNestedAnnotations checks all annotations and labels below n. name is the name of the enclosing object,
// or "" if there is none, in which case findings use the placeholder name "function".
func (r *Report) checkNestedAnnotations(n *yaml.Node, name string) {
	if isServiceForFunction(n) {
		r.checkServiceForFunction(n)
		return
	}
	if isNamespace(n) {
		r.checkNamespace(n)
		return
	}
	if nameNode := mappingValue(mappingValue(n, "metadata"), "name"); nameNode != nil {
		name = nameNode.Value
		r.objectNamespace = namespaceOf(n)
	}
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			r.checkNestedAnnotations(child, name)
		}
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch key, value := n.Content[i].Value, n.Content[i+1]; {
		case key == "annotations" || key == "labels":
			r.checkAnnotations(value, cmp.Or(name, "function"), key == "labels" && !r.isCompose)
		case key == "services" && value.Kind == yaml.MappingNode: // the services of a Compose file
			for i := 0; i+1 < len(value.Content); i += 2 {
				r.checkNestedAnnotations(value.Content[i+1], value.Content[i].Value)
			}
		case !strings.HasPrefix(key, "x-"): // skip Compose's x- extension fields, which are checked where an alias uses them
			r.checkNestedAnnotations(value, name)
		}
	}
}

// checkAnnotations checks the annotations of one object, given as a mapping or, as in Compose, a list of
// name=value. SlimFaas does not read Kubernetes labels, so one such as slimfaas-tier is no mistake there.
func (r *Report) checkAnnotations(n *yaml.Node, name string, areKubernetesLabels bool) {
	annotations, slimfaasKeyCount := map[string]string{}, 0
	add := func(key, value string) {
		if areKubernetesLabels && !strings.HasPrefix(strings.ToLower(key), "slimfaas/") {
			return
		}
		annotations[key] = value
		if function.IsSlimFaasKey(key) {
			slimfaasKeyCount++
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
	if slimfaasKeyCount == 0 {
		return
	}
	// addFindings adds the texts as errors if isError is true, and otherwise as warnings.
	addFindings := func(isError bool, texts ...string) {
		for _, text := range texts {
			r.Findings = append(r.Findings, Finding{Line: n.Line, Name: name, IsError: isError, Text: text})
		}
	}
	if job.IsJob(annotations) {
		r.JobCount++
		// Only the annotations matter here, so they are applied to an empty configuration.
		configuration, errs := job.Configuration{}.WithAnnotations(annotations)
		for _, configErr := range errs {
			addFindings(true, configErr.Error())
		}
		addFindings(false, job.Warnings(annotations)...)
		addFindings(false, configuration.Advice()...)
		return
	}
	if function.IsFunction(annotations) {
		r.FunctionCount++
		r.functionNames[name] = true
	} else {
		// DiagnoseFunctionAnnotation explains an invalid value or a wrongly capitalized key, and otherwise
		// returns "".
		reason := cmp.Or(function.DiagnoseFunctionAnnotation(annotations), function.AnnotationFunction+`: "true" is missing`)
		if text, isSet := annotations[function.AnnotationFunction]; isSet &&
			function.DiagnoseFunctionAnnotation(annotations) == "" {
			reason = fmt.Sprintf("%s is %q", function.AnnotationFunction, text)
		}
		r.missingFunctionWarnings = append(r.missingFunctionWarnings, Finding{
			Line: n.Line,
			Name: name,
			Text: "it has SlimFaas annotations but is not a function: " + reason,
		})
	}
	annotations = r.withHosts(name, annotations)
	problems, warnings := function.Review(strings.ToLower(name), annotations)
	spec, _ := function.Parse(strings.ToLower(name), annotations)
	r.checkPortClaims(n.Line, name, spec.Listen)
	r.declarations = append(r.declarations, declaration{n.Line, strings.ToLower(name), &spec})
	addFindings(true, problems.Strings()...)
	addFindings(false, warnings...)
	addFindings(false, unservedPortWarnings(&spec)...)
	if warning := function.UnusedAllowFromWarning(annotations); warning != "" && r.isCompose {
		addFindings(false, warning)
	}
}

// didYouMean returns a message suffix that suggests the known name closest to a mistyped one, or "" if none
// is close.
func didYouMean(name string, known []string) string {
	if nearest := userinput.ClosestMatch(name, known); nearest != "" {
		return "; did you mean " + nearest + "?"
	}
	return ""
}
