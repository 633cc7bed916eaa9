package dockeragent

import (
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Labels on containers. Those that begin with SlimFaas/ are the user's, those with slimfaas.io/ are ours, on clones and on runs of jobs.
const (
	labelFunction  = function.AnnotationFunction
	labelNamespace = "SlimFaas/Namespace"
	labelTemplate  = "SlimFaas/template" // on the stopped containers that the .NET program keeps; not ours to run
	labelApp       = "app"

	labelCloneOf = "slimfaas.io/clone-of" // name of the function
	labelHash    = "slimfaas.io/spec-hash"
	labelNumber  = "slimfaas.io/number"
	labelRun     = "slimfaas.io/run" // id of the run in the queue
	labelRunOf   = "slimfaas.io/job" // name of the job
	labelLasts   = "slimfaas.io/active-deadline-seconds"

	composeProject  = "com.docker.compose.project"
	composeService  = "com.docker.compose.service"
	composeNumber   = "com.docker.compose.container-number"
	composeOneOff   = "com.docker.compose.oneoff"
	composeDepends  = "com.docker.compose.depends_on" // Compose v2: db:service_healthy:false,…
	composeReplaces = "com.docker.compose.replace"    // Compose v2, on a container that is to replace another
)

// isFunction reads the label as the annotation, and so takes all words for true that the .NET program takes.
func isFunction(labels map[string]string) bool { return function.IsFunction(labels) }

// functionName is what a container's function is called: its label app, its compose service, its own name.
func functionName(labels map[string]string, container string) string {
	for _, label := range []string{labelCloneOf, labelApp, composeService} {
		if name := strings.TrimSpace(labels[label]); name != "" {
			return name
		}
	}
	return container
}

// replacing says whether compose is about to put another container in this one's place, or it in another's: until that is done its name
// begins with twelve hexadecimal digits.
func replacing(name string) bool {
	id, rest, found := strings.Cut(name, "_")
	if !found || rest == "" || len(id) != 12 {
		return false
	}
	_, err := strconv.ParseUint(id, 16, 64)
	return err == nil
}
