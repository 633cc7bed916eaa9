package kube

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// isGitOpsManager reports whether a field manager is Argo CD's or that of Flux's Kustomizations. If those are told to
// ignore spec.replicas, they read the live count and apply it again, so what they apply need not be anyone's wish.
func isGitOpsManager(name string) bool {
	return name == "argocd-controller" || name == "kustomize-controller"
}

// replicasOwnership describes who sets the replicas of a workload, as far as its metadata shows.
type replicasOwnership struct {
	manager string // a field manager of spec.replicas; Kubernetes records none after a scale to 0
	// isAppliedOnServer means that a server-side apply has set the current count.
	isAppliedOnServer bool
	// lastApplied is the count in the manifest of the last client-side apply, or nil.
	lastApplied *int
	isGitOps    bool // a manager for which isGitOpsManager is true has some field of the workload
}

func (r replicasOwnership) isSetInManifest() bool { return r.isAppliedOnServer || r.lastApplied != nil }

func (r replicasOwnership) isLastAppliedZero() bool {
	return r.lastApplied != nil && *r.lastApplied == 0
}

// ownedFields is the part of a managedFields entry's field set that the driver reads.
type ownedFields struct {
	Spec struct {
		Replicas *struct{} `json:"f:replicas,omitempty"`
		Template *struct{} `json:"f:template,omitempty"`
	} `json:"f:spec"`
}

func readOwnedFields(entry *metav1.ManagedFieldsEntry) (fields ownedFields) {
	if entry.FieldsV1 == nil || json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) != nil {
		return ownedFields{}
	}
	return fields
}

// lastAppliedReplicas returns the count in the manifest of the last client-side apply, or nil.
func lastAppliedReplicas(annotations map[string]string) *int {
	var manifest struct {
		Spec struct {
			Replicas *int `json:"replicas"`
		} `json:"spec"`
	}
	if json.Unmarshal([]byte(annotations[corev1.LastAppliedConfigAnnotation]), &manifest) != nil {
		return nil
	}
	return manifest.Spec.Replicas
}

// trimWorkloadMeta drops a workload's metadata, except for the annotations that concern SlimFaas, and what
// readReplicasOwnership and lastEditTime need.
func trimWorkloadMeta(meta *metav1.ObjectMeta) {
	var kept []metav1.ManagedFieldsEntry
	for i := range meta.ManagedFields {
		entry := &meta.ManagedFields[i]
		fields := readOwnedFields(entry)
		if fields == (ownedFields{}) && !isGitOpsManager(entry.Manager) {
			continue
		}
		encoded, _ := json.Marshal(fields) // its type cannot fail
		kept = append(kept, metav1.ManagedFieldsEntry{
			Manager:     entry.Manager,
			Operation:   entry.Operation,
			Subresource: entry.Subresource,
			Time:        entry.Time,
			FieldsV1:    metav1.NewFieldsV1(string(encoded)),
		})
	}
	annotations := apiclient.RelevantAnnotations(meta.Annotations, nil)
	if replicas := lastAppliedReplicas(meta.Annotations); replicas != nil {
		annotations[corev1.LastAppliedConfigAnnotation] = fmt.Sprintf(`{"spec":{"replicas":%d}}`, *replicas)
	}
	meta.Labels = nil
	meta.ManagedFields = kept
	meta.Annotations = annotations
}

func readReplicasOwnership(meta *metav1.ObjectMeta) replicasOwnership {
	ownership := replicasOwnership{lastApplied: lastAppliedReplicas(meta.Annotations)}
	for i := range meta.ManagedFields {
		entry := &meta.ManagedFields[i]
		ownership.isGitOps = ownership.isGitOps || isGitOpsManager(entry.Manager)
		if readOwnedFields(entry).Spec.Replicas == nil {
			continue
		}
		ownership.manager = cmp.Or(ownership.manager, entry.Manager)
		if entry.Operation == metav1.ManagedFieldsOperationApply && entry.Subresource == "" {
			ownership.isAppliedOnServer = true
		}
	}
	return ownership
}

// lastEditTime returns when a manager of the pod template last changed the workload, or zero.
func lastEditTime(meta *metav1.ObjectMeta) (at time.Time) {
	for i := range meta.ManagedFields {
		entry := &meta.ManagedFields[i]
		if entry.Time != nil && entry.Time.After(at) && readOwnedFields(entry).Spec.Template != nil {
			at = entry.Time.Time
		}
	}
	return at
}
