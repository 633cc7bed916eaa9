package validate

import (
	"cmp"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
)

func isNamespace(n *yaml.Node) bool {
	kind, apiVersion := mappingValue(n, "kind"), mappingValue(n, "apiVersion")
	return kind != nil && kind.Value == "Namespace" && (apiVersion == nil || apiVersion.Value == "v1")
}

// namespaceOf returns the namespace of an object, or "" if it may be applied to any.
func namespaceOf(object *yaml.Node) string {
	if namespace := mappingValue(mappingValue(object, "metadata"), "namespace"); namespace != nil {
		return namespace.Value
	}
	return ""
}

// checkNamespace checks the annotations of a Kubernetes Namespace, which are the defaults of its functions.
func (r *Report) checkNamespace(n *yaml.Node) {
	var object struct{ Metadata metadata }
	if n.Decode(&object) != nil {
		return // the API server rejects it
	}
	name := "Namespace " + object.Metadata.Name
	settings := function.ParseNamespace(object.Metadata.Annotations)
	for _, problem := range settings.Problems.Strings() {
		r.Findings = append(r.Findings, Finding{
			Line:    n.Line,
			Name:    name,
			IsError: true,
			Text:    problem,
		})
	}
	for _, warning := range settings.Warnings {
		r.addWarning(n.Line, name, warning)
	}
}

// withHosts expands the placeholders in SlimFaas/Host. Only Kubernetes has them.
func (r *Report) withHosts(name string, annotations map[string]string) map[string]string {
	if r.isCompose {
		return annotations
	}
	return new(function.Namespace).WithHosts(name, cmp.Or(r.objectNamespace, "default"), annotations)
}
