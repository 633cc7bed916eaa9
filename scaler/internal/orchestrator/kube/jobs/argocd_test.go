package jobs

import (
	"maps"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestJobTellsArgoCDToLeaveItAlone(t *testing.T) {
	t.Parallel()
	const (
		sync    = "argocd.argoproj.io/sync-options"
		compare = "argocd.argoproj.io/compare-options"
		health  = "argocd.argoproj.io/ignore-healthcheck"
	)
	tests := []struct{ template, want map[string]string }{
		{
			template: nil,
			want:     map[string]string{sync: "Prune=false", compare: "IgnoreExtraneous", health: "true"},
		},
		{
			template: map[string]string{sync: "Prune=confirm, PruneLast=true", compare: "IgnoreExtraneous,A=b", "team": "x"},
			want: map[string]string{
				sync:    "PruneLast=true,Prune=false",
				compare: "A=b,IgnoreExtraneous",
				health:  "true",
				"team":  "x",
			},
		},
	}
	for _, tt := range tests {
		template := &batchv1.JobTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: tt.template}}
		template.Spec.Template.Spec.Containers = []corev1.Container{{Image: "report"}}
		got, err := buildJob(template, job.Configuration{}, orchestrator.RunRequest{Job: "report"}, "home")
		if err != nil {
			t.Fatal(err)
		}
		if !maps.Equal(got.Annotations, tt.want) || len(got.OwnerReferences) > 0 {
			t.Errorf("buildJob(%v) has the annotations %v and the owners %v, want %v and none",
				tt.template, got.Annotations, got.OwnerReferences, tt.want)
		}
	}
}
