package dockeragent

import (
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Container labels. Users set those that begin with SlimFaas/. The Docker agent (this package) sets those
// that begin with slimfaas.io/ on the containers that it creates: clones, which are extra replicas copied
// from a user's container, and job runs.
const (
	labelFunction       = function.AnnotationFunction
	labelNamespace      = "SlimFaas/Namespace"
	labelDotnetTemplate = "SlimFaas/template" // marks templates of SlimFaas for .NET, which are ignored
	labelApp            = "app"               // overrides the name of the function or job

	labelCloneOf      = "slimfaas.io/clone-of" // name of the function
	labelSettingsHash = "slimfaas.io/spec-hash"
	labelCloneNumber  = "slimfaas.io/number"
	labelRunID        = "slimfaas.io/run" // the ID that the queue gave the job run
	labelJobName      = "slimfaas.io/job" // name of the job
	labelDeadline     = "slimfaas.io/active-deadline-seconds"
)

// isFunction reports whether the labels declare a function. It accepts the same spellings of true as SlimFaas
// for .NET.
func isFunction(labels map[string]string) bool { return function.IsFunction(labels) }

// functionName returns the short name of a container's function: the function that it is a clone of, its app label,
// its Compose service or its own name, in that order. Compose allows capitals, which function names do not have.
func functionName(labels map[string]string, containerName string) string {
	return strings.ToLower(declaredName(labels, containerName))
}

func declaredName(labels map[string]string, containerName string) string {
	for _, label := range []string{labelCloneOf, labelApp, compose.LabelService} {
		if name := strings.TrimSpace(labels[label]); name != "" {
			return name
		}
	}
	return containerName
}
