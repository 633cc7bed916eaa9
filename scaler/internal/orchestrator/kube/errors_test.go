package kube

import (
	"errors"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestRunFailsOnlyIfItsJobIsDenied(t *testing.T) {
	t.Parallel()
	forbidden := func(message string) error {
		return apierrors.NewForbidden(schema.GroupResource{Group: "batch", Resource: "jobs"}, "r", errors.New(message))
	}
	const denial = `admission webhook "policy.example.com" denied the request: no team label`
	for _, c := range []struct{ response, want error }{
		{apierrors.NewUnauthorized("Unauthorized"), orchestrator.ErrUnreachable},
		{forbidden("status unknown for quota: few, resources: count/jobs.batch"), orchestrator.ErrUnreachable},
		{forbidden("exceeded quota: few, requested: count/jobs.batch=1"), orchestrator.ErrUnreachable},
		{forbidden("not yet ready to handle request"), orchestrator.ErrUnreachable},
		{forbidden(denial), orchestrator.ErrRefused},
		{apierrors.NewBadRequest(denial), orchestrator.ErrRefused},
		{apierrors.NewUnauthorized(denial), orchestrator.ErrRefused},
	} {
		if got := offlineDriver().classifyStartError(c.response, "ns"); !errors.Is(got, c.want) {
			t.Errorf("classifyStartError() = %q, want %q", got, c.want)
		}
	}
}
