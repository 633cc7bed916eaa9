package jobs

import (
	"context"
	"errors"
	"log/slog"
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
		r := &Runner{permissions: apiclient.NewPermissions(slog.New(slog.DiscardHandler))}
		if got := r.classifyStartError(c.response, "ns"); !errors.Is(got, c.want) {
			t.Errorf("classifyStartError() = %q, want %q", got, c.want)
		}
	}
}

func TestWebhookDenialFailsRun(t *testing.T) {
	t.Parallel()
	r := &Runner{}
	webhookErr := apierrors.NewForbidden(schema.GroupResource{Group: "batch", Resource: "jobs"}, "r",
		errors.New(`admission webhook "policy.example.com" denied the request: containers cannot run as root`))
	if err := r.classifyStartError(webhookErr, "ns"); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("got %v, want ErrRefused", err)
	}
	for text, want := range map[string]bool{
		`jobs.batch is forbidden: User "system:serviceaccount:slimfaas:scaler" cannot create resource "jobs" in API group "batch"`: true,
		`jobs.batch "r" is forbidden: admission webhook "x" denied the request: User "a" cannot do that`:                           false,
	} {
		if isRBACDenial(text) != want {
			t.Errorf("isRBACDenial = %v for %s", !want, text)
		}
	}
}
