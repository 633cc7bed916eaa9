package jobs

import (
	"testing"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func TestEveryTransformKeepsItsOwnResult(t *testing.T) {
	t.Parallel()
	podtest.CheckTransformTwice(t, &batchv1.CronJob{}, TrimCronJob)
	podtest.CheckTransformTwice(t, &batchv1.Job{}, trimJob)
}
