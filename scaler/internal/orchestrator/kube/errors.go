package kube

import (
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func isForbidden(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) }

// isRecoverableWatchError reports whether the informer recovers from err by relisting, without missing
// anything: the resource version is too old, the API server is behind it, or the server does not support
// streaming lists.
func isRecoverableWatchError(err error) bool {
	return apierrors.IsResourceExpired(err) || apierrors.IsGone(err) || apierrors.IsInvalid(err) ||
		apierrors.HasStatusCause(err, metav1.CauseTypeResourceVersionTooLarge)
}

// classifyScaleError wraps an API server error in the matching error of package orchestrator.
func (d *Driver) classifyScaleError(err error, o *object) error {
	switch {
	case errors.Is(err, orchestrator.ErrRefused):
		return err
	case apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrNotFound, err)
	case isForbidden(err):
		d.logMissingPermission(resourceName(o.kind)+"/scale", "apps", o.namespace, "get, patch",
			"functions of this kind are neither woken nor put to sleep")
		return fmt.Errorf("%w: %w", orchestrator.ErrRefused, err)
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err), apierrors.IsTooManyRequests(err),
		apierrors.IsMethodNotSupported(err):
		return fmt.Errorf("%w: %w", orchestrator.ErrRefused, err)
	}
	return fmt.Errorf("%w: %w", orchestrator.ErrUnreachable, err)
}

func (s *session) logWatchForbidden(r watchedResource) {
	impact := r.impact
	if r.required {
		impact = "nothing in this namespace is visible"
	}
	s.logMissingPermission(r.resource, r.group, r.namespace, "get, list, watch", impact)
}

// logMissingPermission logs a missing permission with its impact and the RBAC rule that grants it. It logs
// once per resource and namespace.
func (d *Driver) logMissingPermission(resource, group, namespace, verbs, impact string) {
	kind, scope := "Role", namespace
	if namespace == "" {
		kind, scope = "ClusterRole", "all namespaces"
	}
	key := resource + " " + namespace
	d.mu.Lock()
	logged := d.loggedPermissions[key]
	d.loggedPermissions[key] = true
	d.mu.Unlock()
	if logged {
		return
	}
	d.log.Error("a permission is missing", "resource", resource, "namespace", scope, "costs", impact,
		"add to the "+kind+" of the scaler", fmt.Sprintf("- {apiGroups: [%q], resources: [%q], verbs: [%s]}",
			group, resource, verbs))
}
