package function

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/spelling"
)

// ServicePort is a TCP port of a Kubernetes Service that has SlimFaas/TargetFunction.
type ServicePort struct {
	Port               int
	Name               string
	AppProtocol        string
	HasNamedTargetPort bool
}

// RoutedServiceWarnings returns a warning for each setting of a Service that works differently through the edges.
func RoutedServiceWarnings(service, sessionAffinity string, ports []ServicePort) (warnings []string) {
	if sessionAffinity == "ClientIP" {
		warnings = append(warnings, "Service "+service+" has sessionAffinity: ClientIP, which keeps a caller on one edge "+
			"but not on one replica; remove it, and for HTTP set "+AnnotationSessionAffinity+" on the function")
	}
	for _, p := range ports {
		if p.Name == "" && p.AppProtocol == "" {
			warnings = append(warnings, fmt.Sprintf("Service %s has the unnamed port %d, which is forwarded as TCP and "+
				"admits only internal callers and %s; name it http if it serves HTTP, and otherwise tcp",
				service, p.Port, AnnotationTCPAllowFrom))
		}
	}
	if len(ports) > 1 && slices.ContainsFunc(ports, func(p ServicePort) bool { return !p.HasNamedTargetPort }) {
		warnings = append(warnings, "Service "+service+" has several ports and a numeric targetPort, so ingress-nginx "+
			"would send some requests to that port of the edges; use the name of a container port as each targetPort")
	}
	return warnings
}

// DirectAccessRefusal returns why a workload's callers must not be sent past the edges, which enforce its access
// rules, or "" if they may. The text continues a sentence about the workload, which need not be a function.
func DirectAccessRefusal(annotations map[string]string) string {
	if reason := DiagnoseFunctionAnnotation(annotations); reason != "" {
		return "has an invalid annotation (" + reason + ")"
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if IsNearMiss(key) {
			return fmt.Sprintf("has the misspelled annotation %q", abbreviate(key))
		}
	}
	for _, access := range accessKeys {
		if value, isSet := annotations[access.key]; isSet && restrictsAccess(access.key, value) {
			return "restricts access with " + access.key
		}
	}
	return ""
}

// IsNearMiss reports whether a key resembles an annotation of functions without being one. The mistake may be in the
// prefix, as in SlimFas/Function.
func IsNearMiss(key string) bool {
	if IsSlimFaasKey(key) {
		return IsUnknownKey(key) && suggestKey(key) != ""
	}
	prefix, name, _ := strings.Cut(key, "/")
	hasSimilarPrefix := spelling.Distance(foldKey(prefix), keyPrefix, maxKeyEdits) <= maxKeyEdits
	return hasSimilarPrefix && suggestKey(annotationPrefix+name) != ""
}
