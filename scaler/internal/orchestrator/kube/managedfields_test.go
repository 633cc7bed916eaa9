package kube

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestReplicasAppliedByGitOpsAreReportedOnlyAfterReset(t *testing.T) {
	t.Parallel()
	sleep := replicaChange{observedAt: time.Now(), oldReplicas: 1, manager: apiclient.UserAgent}
	reset := replicaChange{observedAt: time.Now(), newReplicas: 1, manager: "argocd-controller"}
	tests := []struct {
		manager string
		changes []replicaChange
		want    bool
	}{
		{"kubectl-client-side-apply", nil, true},
		{"argocd-controller", []replicaChange{sleep}, false},
		{"argocd-controller", []replicaChange{sleep, reset}, true},
		{"kustomize-controller", []replicaChange{sleep}, false},
		{"kustomize-controller", []replicaChange{sleep, reset}, true},
	}
	for _, tt := range tests {
		meta := metav1.ObjectMeta{
			Annotations: map[string]string{
				function.AnnotationFunction:        "true",
				corev1.LastAppliedConfigAnnotation: `{"spec": {"replicas": 1}}`,
			},
			ManagedFields: []metav1.ManagedFieldsEntry{{Manager: tt.manager}},
		}
		trimWorkloadMeta(&meta)
		o := &workloadObject{replicasOwnership: readReplicasOwnership(&meta)}
		cluster := newClusterCache("ns")
		cluster.replicaChanges[o.workloadRef] = tt.changes
		if got := cluster.scalingWarnings(o, nil); slices.Contains(got, function.ReplicasWarning) != tt.want {
			t.Errorf("scalingWarnings() for %s after %d changes = %q, want a warning: %t",
				tt.manager, len(tt.changes), got, tt.want)
		}
	}
}

func TestOnlyManagersOfTheTemplateEdit(t *testing.T) {
	t.Parallel()
	deployedAt := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	entry := func(after time.Duration, fields string) metav1.ManagedFieldsEntry {
		return metav1.ManagedFieldsEntry{Time: new(metav1.NewTime(deployedAt.Add(after))), FieldsV1: metav1.NewFieldsV1(fields)}
	}
	meta := metav1.ObjectMeta{ManagedFields: []metav1.ManagedFieldsEntry{
		entry(0, `{"f:spec":{"f:template":{"f:spec":{}}}}`),
		entry(-time.Hour, `{"f:spec":{"f:replicas":{},"f:template":{"f:metadata":{}}}}`),
		entry(time.Hour, `{"f:spec":{"f:replicas":{}}}`),
		entry(time.Hour, `{"f:status":{"f:replicas":{}}}`),
	}}
	for range 2 { // an informer may trim an object again
		trimWorkloadMeta(&meta)
		if got := lastEditTime(&meta); !got.Equal(deployedAt) {
			t.Errorf("lastEditTime() = %v, want %v", got, deployedAt)
		}
	}
}
