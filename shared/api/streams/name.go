package streams

import (
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
)

// NameRule describes the names that SplitName accepts, for error messages.
const NameRule = function.StreamNameRule + ", and on Kubernetes optionally @NAMESPACE"

// SplitName splits NAME or NAME@NAMESPACE, and reports whether it is valid.
func SplitName(name string) (shortName, namespace string, isValid bool) {
	shortName, namespace = environment.Published.Split(name)
	return shortName, namespace, function.ValidStreamName(shortName)
}
