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

func TestReplicasAppliedByArgoCDAreReportedOnlyAfterReset(t *testing.T) {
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
	}
	for _, tt := range tests {
		meta := metav1.ObjectMeta{
			Annotations: map[string]string{
				function.AnnotationFunction:        "true",
				corev1.LastAppliedConfigAnnotation: `{"spec": {"replicas": 1}}`,
			},
			ManagedFields: []metav1.ManagedFieldsEntry{{Manager: tt.manager}},
		}
		trimWorkloadMeta(&meta, nil)
		o := &workloadObject{replicasOwnership: readReplicasOwnership(&meta)}
		cluster := newClusterCache("ns")
		cluster.replicaChanges[o.workloadRef] = tt.changes
		if got := cluster.scalingWarnings(o, nil); slices.Contains(got, function.ReplicasWarning) != tt.want {
			t.Errorf("scalingWarnings() for %s after %d changes = %q, want a warning: %t",
				tt.manager, len(tt.changes), got, tt.want)
		}
	}
}
