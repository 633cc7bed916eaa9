// Package label defines the container labels that the Docker agent reads and sets, other than those of Compose.
package label

import (
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Container labels. Users set those that begin with SlimFaas/. The Docker agent sets those
// that begin with slimfaas.io/ on the containers that it creates: clones, which are extra replicas copied
// from a user's container, and job runs.
const (
	Function       = function.AnnotationFunction
	Namespace      = "SlimFaas/Namespace"
	DotnetTemplate = "SlimFaas/template" // marks templates of SlimFaas for .NET, which are ignored
	App            = "app"               // overrides the name of the function or job

	CloneOf      = "slimfaas.io/clone-of" // name of the function
	SettingsHash = "slimfaas.io/spec-hash"
	CloneSource  = "slimfaas.io/source" // ID of the original
	CloneNumber  = "slimfaas.io/number"
	RunID        = "slimfaas.io/run" // the ID that the queue gave the job run
	JobName      = "slimfaas.io/job" // name of the job
	Deadline     = "slimfaas.io/active-deadline-seconds"
	// PriorAttempts is the number of attempts that a run had before it was interrupted and got this container.
	PriorAttempts = "slimfaas.io/prior-attempts"

	// PruneMarker has the namespace of the installation that keeps the container in order to notice a prune.
	PruneMarker = "slimfaas.io/prune-marker"
	// Restored has the image ID of the pruned container that this one stands for, if that had run.
	Restored = "slimfaas.io/restored"
)

// DefaultNamespace applies to a container without the label Namespace.
const DefaultNamespace = "default"

// ComposeNumberBase is added to the Compose container number of a clone, to keep it far above the numbers that Compose
// assigns.
const ComposeNumberBase = 1000

// InNamespace reports whether a container belongs to the installation with the given namespace.
func InNamespace(labels map[string]string, namespace string) bool {
	labelValue := labels[Namespace]
	return labelValue == namespace || (labelValue == "" && namespace == DefaultNamespace)
}

// ShortName returns the short name of a container's function: the function that it is a clone of, its app label,
// its Compose service or its own name, in that order. Compose allows capitals, which function names do not have.
func ShortName(labels map[string]string, containerName string) string {
	return strings.ToLower(DeclaredName(labels, containerName))
}

// DeclaredName is ShortName with its capitals.
func DeclaredName(labels map[string]string, containerName string) string {
	for _, label := range []string{CloneOf, App, compose.LabelService} {
		if name := strings.TrimSpace(labels[label]); name != "" {
			return name
		}
	}
	return containerName
}
