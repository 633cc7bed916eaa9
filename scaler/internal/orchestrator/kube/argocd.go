package kube

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// argoCDManager is the name of Argo CD's field manager.
const argoCDManager = "argocd-controller"

// isAppliedByArgoCD reports whether Argo CD manages some field of an object.
func isAppliedByArgoCD(entries []metav1.ManagedFieldsEntry) bool {
	return slices.ContainsFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return e.Manager == argoCDManager })
}
