package jobs

import (
	"maps"
	"strings"
)

// The annotations with which an object tells Argo CD how to treat it. The options are separated by commas.
const (
	argoCDSyncOptions    = "argocd.argoproj.io/sync-options"
	argoCDCompareOptions = "argocd.argoproj.io/compare-options"
	argoCDIgnoreHealth   = "argocd.argoproj.io/ignore-healthcheck"
)

// withArgoCDAnnotations returns the annotations of a run's Job. If the Job has inherited an Application's tracking
// label, Argo CD would otherwise prune it, and report the Application as out of sync, progressing or degraded.
func withArgoCDAnnotations(template map[string]string) map[string]string {
	annotations := map[string]string{}
	maps.Copy(annotations, template)
	annotations[argoCDSyncOptions] = withOption(template[argoCDSyncOptions], "Prune=false")
	annotations[argoCDCompareOptions] = withOption(template[argoCDCompareOptions], "IgnoreExtraneous")
	annotations[argoCDIgnoreHealth] = "true"
	return annotations
}

// withOption adds NAME or NAME=VALUE to a list of options, in place of any other with that name.
func withOption(list, option string) string {
	name, _, _ := strings.Cut(option, "=")
	var options []string
	for other := range strings.SplitSeq(list, ",") {
		other = strings.TrimSpace(other)
		if otherName, _, _ := strings.Cut(other, "="); other != "" && otherName != name {
			options = append(options, other)
		}
	}
	return strings.Join(append(options, option), ",")
}
