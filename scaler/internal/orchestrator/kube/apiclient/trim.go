package apiclient

import (
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/shared/function"
)

// TrimMeta is an informer transform that drops an object's managed fields.
func TrimMeta(object any) (any, error) {
	meta, ok := object.(metav1.Object)
	if !ok {
		return object, nil // an informer's tombstone
	}
	meta.SetManagedFields(nil)
	if meta.GetName() == "" {
		return nil, fmt.Errorf("an object without a name: %T", object)
	}
	return object, nil
}

// RelevantAnnotations merges the SlimFaas/ and prometheus.io/ annotations of an object and of its pod
// template. The template takes precedence; it is where SlimFaas for .NET reads them.
func RelevantAnnotations(objectAnnotations, templateAnnotations map[string]string) map[string]string {
	merged := map[string]string{}
	for _, annotations := range []map[string]string{objectAnnotations, templateAnnotations} {
		for key, value := range annotations {
			if function.IsSlimFaasKey(key) || strings.HasPrefix(key, "prometheus.io/") || function.IsNearMiss(key) {
				merged[key] = value
			}
		}
	}
	return merged
}
