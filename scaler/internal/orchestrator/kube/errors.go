package kube

import (
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// classifyScaleError wraps an API server error in the matching error of package orchestrator.
func (s *workloadScaler) classifyScaleError(err error, o *workloadObject) error {
	switch {
	case errors.Is(err, orchestrator.ErrRefused), errors.Is(err, orchestrator.ErrReplicaStopping):
		return err
	case apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrNotFound, err)
	case apiclient.IsForbidden(err):
		s.permissions.ReportMissing(resourceName(o.kind)+"/scale", "apps", o.namespace, "get, patch",
			"functions of this kind are neither woken nor put to sleep")
		return fmt.Errorf("%w: %w", orchestrator.ErrRefused, err)
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err), apierrors.IsTooManyRequests(err),
		apierrors.IsMethodNotSupported(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrRefused, err)
	}
	return fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
}

func (s *watchSession) logWatchForbidden(r watchedResource) {
	impact := r.impactIfForbidden
	if r.isRequired {
		impact = "nothing in this namespace is visible"
	}
	if impact != "" {
		s.permissions.ReportMissing(r.Resource, r.group, r.Namespace, "get, list, watch", impact)
	}
}
