package kube

import (
	"context"
	"errors"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

func TestRunFailsOnlyIfItsJobIsDenied(t *testing.T) {
	t.Parallel()
	forbidden := func(message string) error {
		return apierrors.NewForbidden(schema.GroupResource{Group: "batch", Resource: "jobs"}, "r", errors.New(message))
	}
	const denial = `admission webhook "policy.example.com" denied the request: no team label`
	for _, c := range []struct{ response, want error }{
		{apierrors.NewUnauthorized("Unauthorized"), orchestrator.ErrRetryLater},
		{forbidden("status unknown for quota: few, resources: count/jobs.batch"), orchestrator.ErrRetryLater},
		{forbidden("exceeded quota: few, requested: count/jobs.batch=1"), orchestrator.ErrRetryLater},
		{forbidden("not yet ready to handle request"), orchestrator.ErrRetryLater},
		{forbidden(`User "scaler" cannot create resource "jobs"`), orchestrator.ErrRetryLater},
		{apierrors.NewInternalError(errors.New("failed calling webhook")), orchestrator.ErrRetryLater},
		{context.DeadlineExceeded, orchestrator.ErrUnreachable},
		{forbidden(denial), orchestrator.ErrRefused},
		{apierrors.NewBadRequest(denial), orchestrator.ErrRefused},
		{apierrors.NewUnauthorized(denial), orchestrator.ErrRefused},
	} {
		d := offlineDriver()
		d.permissions = apiclient.NewPermissions(d.log)
		if got := d.classifyStartError(c.response, "ns"); !errors.Is(got, c.want) {
			t.Errorf("classifyStartError() = %q, want %q", got, c.want)
		}
	}
}
