package manifest

import (
	"fmt"
	"maps"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// corsAndHostAnnotations translates two variables of a project's environment into annotations: EDGE_CORS_ALLOW_ORIGIN,
// the web origins that may call its functions, and EDGE_OWN_HOSTS, further host names under which SlimFaas is reached.
// All projects (the directories in which `slimfaas up` runs) share one edge, so these settings have to be attached to
// the functions.
func corsAndHostAnnotations(environ []string) (map[string]string, error) {
	annotations := map[string]string{}
	for _, line := range environ {
		_, hasOrigins := annotations[function.AnnotationCorsAllowOrigin]
		switch name, value, _ := strings.Cut(line, "="); {
		case name == "EDGE_CORS_ALLOW_ORIGIN", !hasOrigins && strings.EqualFold(name, "SlimFaas__CorsAllowOrigin"):
			annotations[function.AnnotationCorsAllowOrigin] = value
		case name == "EDGE_OWN_HOSTS":
			annotations[function.AnnotationOwnHosts] = value
		}
	}
	// With nil, SplitList splits at every comma, semicolon and line break.
	for _, item := range userinput.SplitList(annotations[function.AnnotationOwnHosts], nil) {
		if _, ok := function.ParseOwnHost(item); !ok {
			return nil, fmt.Errorf("reading EDGE_OWN_HOSTS: %q: expected host names without wildcards, as in faas.example.com",
				item)
		}
	}
	return annotations, nil
}

// withDefaults returns a copy of annotations with the defaults added for absent keys.
func withDefaults(annotations, defaults map[string]string) map[string]string {
	merged := make(map[string]string, len(annotations)+len(defaults))
	maps.Copy(merged, defaults)
	maps.Copy(merged, annotations)
	return merged
}
