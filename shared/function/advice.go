package function

import (
	"path"
	"slices"
	"strings"
)

// The warnings below are shared by `slimfaas explain`, which sees running workloads, and `slimfaas validate`, which
// sees their files.

// ReplicasWarning is the warning text for a function whose Kubernetes manifest sets spec.replicas.
const ReplicasWarning = "its manifest sets spec.replicas, so applying it overrides SlimFaas and may wake or stop the " +
	"function; remove the field and use " + AnnotationReplicasAtStart

// ServiceWarning returns the warning text for a function whose pods are selected by the named Kubernetes
// Service.
func ServiceWarning(service string) string {
	return "Service " + service + " selects its pods: calls to that Service bypass the edge, so they neither wake the " +
		"function nor keep it awake; replace the Service's selector with the annotation " + AnnotationTargetFunction +
		" (docs/guides/kubernetes-services.md), or name the function in the " + AnnotationDependsOn + " of its callers"
}

// UnservedServiceWarning returns the warning text for a Kubernetes Service, or one port of it, that names a
// function but is not routed to it.
func UnservedServiceWarning(service, reason string) string {
	return "Service " + service + " is not served: " + reason
}

// UnscalableWarning returns the warning text for annotated pods whose owner, such as "Rollout shop", is of a
// kind that SlimFaas cannot scale.
func UnscalableWarning(owner string) string {
	return owner + " is annotated with " + AnnotationFunction + " but is not a function: " +
		"SlimFaas can scale only Deployments and StatefulSets of apps/v1"
}

// DependentServiceWarning returns the warning text for a function that is a dependency of the named Compose
// service, where that service is not itself a function.
func DependentServiceWarning(service string) string {
	return "service " + service + " depends on it but is not a function, so its connections neither wake the function " +
		"nor keep it awake; make " + service + " a function, or set " + AnnotationReplicasMin + `: "1" here`
}

// IsSlimFaasImage reports whether an image is that of SlimFaas itself. Containers of such an image may depend
// on functions without causing a DependentServiceWarning.
func IsSlimFaasImage(image string) bool {
	image, _, _ = strings.Cut(image, "@")
	repository, name := path.Split(image)
	name, _, _ = strings.Cut(name, ":")
	return name == "slimfaas" ||
		path.Base(repository) == "slimfaas" && slices.Contains([]string{"edge", "queue", "scaler", "allinone"}, name)
}
