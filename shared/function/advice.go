package function

import (
	"cmp"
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
	return "service " + service + " depends on it but is not a function, so its connections never wake the function, " +
		"which also sleeps under it after a call through SlimFaas, or with a host name or an exclusive group; " +
		"make " + service + " a function, or set " + AnnotationReplicasMin + `: "1" here`
}

// HostNetworkWarning is the warning text for a container with network_mode: host.
const HostNetworkWarning = "it uses the host's network (network_mode: host), where clients connect to it directly, " +
	"so SlimFaas neither calls it nor puts it to sleep; if it does not need the host's network, remove network_mode:"

// BorrowedNetworkWarning is the warning text for a container that uses another one's network and names no port.
const BorrowedNetworkWarning = "it uses another container's network (network_mode:), so it can be called only if " +
	"the label " + AnnotationPort + " names its port"

// RestartAlwaysWarning is the warning text for a member of an exclusive group that has restart: always.
const RestartAlwaysWarning = "with restart: always, Docker starts it after every reboot, together with the other " +
	"members of its exclusive group; use restart: unless-stopped"

// IsSlimFaasImage reports whether an image is that of SlimFaas itself. Containers of such an image may depend
// on functions without causing a DependentServiceWarning.
func IsSlimFaasImage(image string) bool {
	image, _, _ = strings.Cut(image, "@")
	repository, name := path.Split(image)
	name, _, _ = strings.Cut(name, ":")
	return name == "slimfaas" ||
		(path.Base(repository) == "slimfaas" && slices.Contains([]string{"edge", "queue", "scaler", "allinone"}, name))
}

// PostgresCheckWarning is the start of the warning text for PostgreSQL behind a TCP port, without a check of its own.
// The line to add follows it.
const PostgresCheckWarning = "PostgreSQL opens its port before it accepts queries, so the connection that wakes it " +
	`can fail with "the database system is starting up"; add `

// NeedsPostgresCheck reports whether a connection can wake the function, and it is PostgreSQL by its port or by
// isPostgres, which the caller derives from its image or command.
func (s *Specification) NeedsPostgresCheck(isPostgres bool) bool {
	const postgresPort = 5432
	if s.ReplicasMin > 0 || (s.Health != nil && s.Health.Path != "") {
		return false
	}
	return slices.ContainsFunc(s.Listen, func(p ListenPort) bool {
		return p.TCP && (isPostgres || cmp.Or(p.ReplicaPort, s.Port) == postgresPort || p.Port == postgresPort)
	})
}
