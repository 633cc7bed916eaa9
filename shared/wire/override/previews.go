package override

import "strings"

// previewPrefix, followed by NAMESPACE/UID, is the reserved name of the override that records a preview. It is part of
// the stored format.
const previewPrefix = "preview/"

// Preview identifies a Kubernetes Namespace whose stored state is erased after its deletion.
type Preview struct{ Namespace, UID string }

// OverrideName returns the name of the override that records the preview.
func (p Preview) OverrideName() string { return previewPrefix + p.Namespace + "/" + p.UID }

// ParsePreview is the inverse of Preview.OverrideName. ok is false for any other override.
func ParsePreview(overrideName string) (p Preview, ok bool) {
	rest, isPreview := strings.CutPrefix(overrideName, previewPrefix)
	p.Namespace, p.UID, _ = strings.Cut(rest, "/")
	return p, isPreview && p.Namespace != "" && p.UID != ""
}

// FunctionOf returns the function to which an override applies, or "" if it applies to none. For a pause that is its
// PauseSubject, and otherwise its name in the function table.
func FunctionOf(overrideName string) (function string, isPause bool) {
	for _, prefix := range []string{pausePrefix, forcePrefix, sleepPrefix, ""} {
		if function, ok := strings.CutPrefix(overrideName, prefix); ok && !strings.Contains(function, "/") {
			return function, prefix == pausePrefix
		}
	}
	return "", false
}
