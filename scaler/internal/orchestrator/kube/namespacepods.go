package kube

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// namespacePods holds the identity of each pod that has or awaits an address, by namespace and name. It serves
// environments and "SlimFaas/TcpAllowFrom: namespace".
type namespacePods map[string]map[string]*orchestrator.Identity

// set stores a pod's identity, which may be nil, and reports whether it has changed.
func (n namespacePods) set(pod objectName, identity *orchestrator.Identity) bool {
	old := n[pod.namespace][pod.name]
	if identity.IsEmpty() {
		delete(n[pod.namespace], pod.name)
		if len(n[pod.namespace]) == 0 {
			delete(n, pod.namespace)
		}
		return old != nil
	}
	if n[pod.namespace] == nil {
		n[pod.namespace] = map[string]*orchestrator.Identity{}
	}
	n[pod.namespace][pod.name] = identity
	return !reflect.DeepEqual(old, identity)
}

// merged returns the identities of a namespace's pods as one.
func (n namespacePods) merged(namespace string) *orchestrator.Identity {
	all := &orchestrator.Identity{}
	pods := n[namespace]
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		all.Addresses = append(all.Addresses, pods[name].Addresses...)
		all.IsPending = all.IsPending || pods[name].IsPending
	}
	return all
}

// mayAdmitNamespace reports whether o needs the addresses of its namespace. It grants nothing, so it need not parse
// the annotation.
func (o *workloadObject) mayAdmitNamespace() bool {
	return strings.Contains(strings.ToLower(o.annotations[function.AnnotationTCPAllowFrom]), "namespace")
}

// updateNamespacePod records the identity of a pod, which is nil after its deletion, and returns the workloads that
// this affects. The pod's claims must be up to date.
func (cluster *clusterCache) updateNamespacePod(name objectName, pod *corev1.Pod) (changed []workloadRef) {
	var identity *orchestrator.Identity
	if pod != nil {
		identity = cluster.claims.IdentityOf(pod)
		cluster.noteUsedIPs(podinfo.StatusIPs(pod))
	}
	if !cluster.namespacePods.set(name, identity) {
		return nil
	}
	cluster.noteEnvironmentPod(name)
	for ref := range cluster.admitsNamespace {
		if ref.namespace == name.namespace {
			changed = append(changed, ref)
		}
	}
	return changed
}
