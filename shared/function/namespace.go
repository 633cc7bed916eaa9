package function

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// AnnotationPreview declares a Kubernetes Namespace a preview, if it is "true".
const AnnotationPreview = "SlimFaas/Preview"

// AnnotationSleepAll makes the other workloads of a Kubernetes Namespace sleep and wake with its functions, if it is
// "true".
const AnnotationSleepAll = "SlimFaas/SleepAll"

// defaultKeys are the annotations that a Namespace passes on to its functions. None of them opens access. Of two
// synonyms, the one that takes precedence comes first.
var defaultKeys = []string{
	AnnotationTimeoutSecondBeforeSetReplicasMin, AnnotationIdleTimeout, AnnotationSchedule,
	AnnotationMinIdleReplicas, AnnotationReplicasMin, AnnotationMinActiveReplicas, AnnotationReplicasAtStart,
	AnnotationWakeGroup, AnnotationWaitingPage, AnnotationNoWakeUserAgents, AnnotationWakeOnDeploy,
}

// synonyms maps each name of a setting that has two to the other.
var synonyms = map[string]string{
	AnnotationIdleTimeout:                       AnnotationTimeoutSecondBeforeSetReplicasMin,
	AnnotationTimeoutSecondBeforeSetReplicasMin: AnnotationIdleTimeout,
	AnnotationMinIdleReplicas:                   AnnotationReplicasMin,
	AnnotationReplicasMin:                       AnnotationMinIdleReplicas,
	AnnotationMinActiveReplicas:                 AnnotationReplicasAtStart,
	AnnotationReplicasAtStart:                   AnnotationMinActiveReplicas,
}

// noHost is an entry of SlimFaas/Host that claims nothing. Unlike an empty list, it keeps /function/NAME/ closed to
// external callers.
const noHost = "(none)"

// Namespace is what the annotations of a Kubernetes Namespace say. The zero value says nothing.
type Namespace struct {
	IsPreview bool
	SleepsAll bool
	// Problems are the invalid values, and Warnings the other mistakes.
	Problems Problems
	Warnings []string

	defaults      map[string]string // only valid ones
	hostTemplates []string
}

// ParseNamespace reads the annotations of a Kubernetes Namespace. An invalid default is left out.
func ParseNamespace(annotations map[string]string) Namespace {
	var diag diagnostics
	reader := annotationSet{annotations, &diag}
	n := Namespace{IsPreview: reader.boolean(AnnotationPreview, false)}
	n.SleepsAll = reader.boolean(AnnotationSleepAll, false)
	n.hostTemplates = reader.readHostTemplates()
	n.defaults = reader.readDefaults()
	known := append([]string{AnnotationHost, AnnotationPreview, AnnotationSleepAll}, defaultKeys...)
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if !IsSlimFaasKey(key) || slices.Contains(known, key) {
			continue
		}
		advice := "set it on each workload"
		if IsUnknownKey(key) {
			advice = "it is no annotation of SlimFaas"
			name, _ := cutKeyPrefix(key)
			if nearest := userinput.ClosestMatch(annotationPrefix+foldKey(name), known); nearest != "" {
				advice = "did you mean " + nearest + "?"
			}
		}
		diag.addWarning("%s is ignored on a Namespace; %s", abbreviate(key), advice)
	}
	n.Problems = diag.allProblems()
	n.Warnings = diag.warnings
	return n
}

// Mistakes returns Problems and Warnings as lines.
func (n *Namespace) Mistakes() []string { return slices.Concat(n.Problems.Strings(), n.Warnings) }

// readDefaults returns those of defaultKeys that are valid, with each setting under one of its names.
func (a annotationSet) readDefaults() map[string]string {
	defaults := map[string]string{}
	for _, key := range defaultKeys {
		if _, isSet := a.text(key); !isSet {
			continue
		}
		setting := map[string]string{key: a.values[key]}
		preferred, isOverridden := defaults[synonyms[key]]
		if isOverridden {
			setting[synonyms[key]] = preferred // for the warning that they differ
		}
		_, alone := diagnose("default", setting)
		problems := slices.Concat(alone.allProblems(), alone.tolerated)
		for _, problem := range problems {
			a.diag.addProblem(problem.Key, problem.Value, "%s", problem.Want)
		}
		for _, warning := range alone.warnings {
			a.diag.addWarning("%s", warning)
		}
		if len(problems) == 0 && !isOverridden {
			defaults[key] = a.values[key]
		}
	}
	return defaults
}

// readHostTemplates returns the items of a Namespace's SlimFaas/Host. An invalid one becomes noHost, so that no
// function falls back to the host name that it declares.
func (a annotationSet) readHostTemplates() []string {
	var templates []string
	for _, item := range a.stringList(AnnotationHost) {
		example, ok := userinput.Host(expandTemplate(item, "a", "b", "c.test"))
		if !ok || IsReservedHost(example) || strings.ContainsAny(item, ":/") {
			a.diag.addProblem(AnnotationHost, item, "a host name without a scheme, port or path, which may contain {name}, "+
				"{namespace} and {host}, as in {host}-{namespace}.preview.example.com")
			item = noHost
		}
		templates = append(templates, item)
	}
	return templates
}

func expandPlaceholders(text, name, namespace string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "{name}", name), "{namespace}", namespace)
}

// expandTemplate expands a Namespace's host name for a function that declares the host name declared. {host} is the
// first label of that name, not counting the star of a wildcard.
func expandTemplate(template, name, namespace, declared string) string {
	label, _, _ := strings.Cut(strings.TrimPrefix(declared, "*."), ".")
	return expandPlaceholders(strings.ReplaceAll(template, "{host}", label), name, namespace)
}

// WithHosts returns the annotations of a Kubernetes workload with its final SlimFaas/Host: the placeholders are
// expanded, and the Namespace's host names replace the declared ones. It does not modify its argument.
func (n *Namespace) WithHosts(name, namespace string, annotations map[string]string) map[string]string {
	declared := annotations[AnnotationHost]
	if declared == "" || (n.hostTemplates == nil && !strings.Contains(declared, "{")) {
		return annotations
	}
	result := maps.Clone(annotations)
	result[AnnotationHost] = expandPlaceholders(declared, name, namespace)
	if n.hostTemplates == nil {
		return result
	}
	var entries []string
	for _, item := range (annotationSet{result, &diagnostics{}}).stringList(AnnotationHost) {
		entry, ok := parseHostPath(item)
		if !ok || IsReservedHost(entry.Host) {
			entries = append(entries, item) // it publishes nothing, and keeps its warning
			continue
		}
		for _, template := range n.hostTemplates {
			expanded := HostPath{Host: expandTemplate(template, name, namespace, entry.Host), Path: entry.Path}.String()
			if !slices.Contains(entries, expanded) {
				entries = append(entries, expanded)
			}
		}
	}
	result[AnnotationHost] = strings.Join(entries, ",")
	return result
}

// Origin says where the value of an annotation comes from.
type Origin struct {
	Annotation string `json:"Annotation"`
	Value      string `json:"Value"`
	From       string `json:"From"` // FromWorkload or FromNamespace
	// Skipped says why a Namespace's default does not apply. It is empty if the value applies.
	Skipped string `json:"Skipped,omitempty"`
}

// Values of Origin.From.
const (
	FromWorkload  = "Workload"
	FromNamespace = "Namespace"
)

// WithDefaults returns the result of WithHosts together with the Namespace's defaults, except those that the workload
// sets itself or that would make it invalid. origins is empty if the Namespace has no defaults and no host names.
func (n *Namespace) WithDefaults(annotations map[string]string) (merged map[string]string, origins []Origin) {
	if len(n.defaults) == 0 && n.hostTemplates == nil {
		return annotations, nil
	}
	own := annotationSet{values: annotations}
	if hosts, isSet := own.text(AnnotationHost); isSet {
		origin := Origin{
			Annotation: AnnotationHost,
			Value:      hosts,
			From:       FromWorkload,
		}
		if n.hostTemplates != nil {
			origin.From = FromNamespace
		}
		origins = append(origins, origin)
	}
	merged = maps.Clone(annotations)
	for _, key := range defaultKeys {
		value, isOwn := own.text(key)
		origin := Origin{
			Annotation: key,
			Value:      cmp.Or(value, n.defaults[key]),
			From:       FromWorkload,
		}
		if !isOwn {
			if _, hasSynonym := own.text(synonyms[key]); origin.Value == "" || hasSynonym {
				continue
			}
			origin.From = FromNamespace
			origin.Skipped = addIfValid(merged, key, origin.Value)
		}
		origins = append(origins, origin)
	}
	return merged, origins
}

// addIfValid sets an annotation unless that adds a problem, which it then returns.
func addIfValid(annotations map[string]string, key, value string) (problem string) {
	_, before := Parse("function", annotations)
	annotations[key] = value
	_, after := Parse("function", annotations)
	for _, p := range after {
		if !slices.Contains(before, p) {
			delete(annotations, key)
			return p.String()
		}
	}
	return ""
}
