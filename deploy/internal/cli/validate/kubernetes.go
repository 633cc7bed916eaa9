package validate

import (
	"cmp"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
)

// metadata is the part of an object's or pod template's metadata that is checked.
type metadata struct {
	Name, Namespace     string
	Labels, Annotations map[string]string
}

// workload is a Deployment or StatefulSet that is annotated as a function, a service that SlimFaas scales.
type workload struct {
	line            int // where the object starts in its file
	name, namespace string
	podLabels       map[string]string
	annotations     map[string]string
}

// service is a Kubernetes Service with a selector.
type service struct {
	name, namespace string
	selector        map[string]string
}

// checkKubernetesObject warns about settings that conflict with the scaling of a Kubernetes object, or of the items of
// a list. An object that cannot be decoded is left to the API server to reject.
func (r *Report) checkKubernetesObject(n *yaml.Node) {
	if items := mappingValue(n, "items"); items != nil {
		for _, item := range items.Content {
			r.checkKubernetesObject(item)
		}
		return
	}
	if kind := mappingValue(n, "kind"); kind != nil && kind.Value == "Service" {
		r.collectService(n)
		return
	}
	r.checkCronJob(n)
	var object struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   metadata
		Spec       struct {
			Replicas  yaml.Node
			Template  struct{ Metadata metadata }
			Retention struct {
				WhenScaled yaml.Node `yaml:"whenScaled"`
			} `yaml:"persistentVolumeClaimRetentionPolicy"`
		}
	}
	if n.Decode(&object) != nil || object.Kind == "" {
		return
	}
	name, spec := object.Metadata.Name, &object.Spec
	annotations := map[string]string{}
	maps.Copy(annotations, object.Metadata.Annotations)
	maps.Copy(annotations, spec.Template.Metadata.Annotations)
	if !function.IsFunction(annotations) {
		return
	}
	if cmp.Or(object.APIVersion, "apps/v1") != "apps/v1" || (object.Kind != "Deployment" && object.Kind != "StatefulSet") {
		r.addWarning(n.Line, name, function.UnscalableWarning(object.Kind+" "+name))
		return
	}
	// Applying a manifest that sets spec.replicas would override the replica count that SlimFaas chose.
	if !spec.Replicas.IsZero() && spec.Replicas.ShortTag() != "!!null" {
		r.addWarning(spec.Replicas.Line, name, function.ReplicasWarning)
	}
	if parsed, _ := function.Parse(name, annotations); parsed.IdleCheck != nil && parsed.IdleCheck.CPUBelow > 0 {
		r.addWarning(n.Line, name, function.CPUBelowWarning)
	}
	// If a scale-down would delete volumes, SlimFaas refuses it unless an annotation allows the deletion.
	if warning := function.ExplainScaleDownBlockedByVolumes(annotations); warning != "" &&
		spec.Retention.WhenScaled.Value == "Delete" {
		r.addWarning(spec.Retention.WhenScaled.Line, name, warning)
	}
	r.functionWorkloads = append(r.functionWorkloads, workload{
		n.Line, name, object.Metadata.Namespace, spec.Template.Metadata.Labels, annotations,
	})
}

// collectService remembers a Service through which callers could reach a function's pods directly, bypassing
// the SlimFaas proxy. A Service that has only monitoring ports is ignored, as it is at run time.
func (r *Report) collectService(n *yaml.Node) {
	type port struct{ Name string }
	var object struct {
		Metadata metadata
		Spec     struct {
			Type     string
			Selector map[string]string
			Ports    []port
		}
	}
	if n.Decode(&object) != nil || len(object.Spec.Selector) == 0 || object.Spec.Type == "ExternalName" {
		return
	}
	isNonMonitoringPort := func(p port) bool {
		return !slices.Contains([]string{"metrics", "prometheus", "admin"}, p.Name)
	}
	if len(object.Spec.Ports) == 0 || slices.ContainsFunc(object.Spec.Ports, isNonMonitoringPort) {
		r.services = append(r.services, service{object.Metadata.Name, object.Metadata.Namespace, object.Spec.Selector})
	}
}

// ServiceBypassWarnings returns a warning for each function in r whose pods are selected by a Service in other,
// which may be the report of another file.
func (r *Report) ServiceBypassWarnings(other *Report) (findings []Finding) {
	for _, w := range r.functionWorkloads {
		for _, s := range other.services {
			if s.selects(w) {
				findings = append(findings, Finding{Line: w.line, Name: w.name, Text: function.ServiceWarning(s.name)})
			}
		}
	}
	return findings
}

// selects reports whether the Service selects a workload's pods. An object without a namespace matches every
// namespace, because it may be applied to any.
func (s service) selects(w workload) bool {
	if s.namespace != "" && w.namespace != "" && s.namespace != w.namespace {
		return false
	}
	for key, value := range s.selector {
		if label, ok := w.podLabels[key]; !ok || label != value {
			return false
		}
	}
	return true
}

func (r *Report) addWarning(line int, name, text string) {
	r.Findings = append(r.Findings, Finding{Line: line, Name: name, Text: text})
}
