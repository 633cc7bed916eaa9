package kube

import (
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// isForbidden reports whether the API server responded with 403 Forbidden or 401 Unauthorized.
func isForbidden(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) }

// isDenied reports whether the API server has judged a request and rejected it, so that repeating it will not help. A
// 401 says nothing about the request: the token was not accepted, or could not be checked.
func isDenied(err error) bool {
	if apierrors.IsForbidden(err) {
		// Only the message tells these passing states of admission from a denial.
		for _, text := range []string{"exceeded quota", "status unknown for quota", "not yet ready to handle request"} {
			if strings.Contains(err.Error(), text) {
				return false
			}
		}
		return true
	}
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) ||
		(apierrors.IsUnauthorized(err) && isWebhookDenial(err.Error()))
}

// isWebhookDenial reports whether a message is the verdict of an admission webhook, which may choose any status.
func isWebhookDenial(message string) bool { return strings.Contains(message, "denied the request") }

// isRecoverableWatchError reports whether the informer recovers from err by relisting, without missing
// anything: the requested resource version has expired or is newer than the API server's cache, or the server
// does not support streaming lists.
func isRecoverableWatchError(err error) bool {
	return apierrors.IsResourceExpired(err) || apierrors.IsGone(err) || apierrors.IsInvalid(err) ||
		apierrors.HasStatusCause(err, metav1.CauseTypeResourceVersionTooLarge)
}

// classifyScaleError wraps an API server error in the matching error of package orchestrator.
func (d *Driver) classifyScaleError(err error, o *workloadObject) error {
	switch {
	case errors.Is(err, orchestrator.ErrRefused), errors.Is(err, orchestrator.ErrReplicaStopping):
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

func (s *watchSession) logWatchForbidden(r watchedResource) {
	impact := r.impactIfForbidden
	if r.isRequired {
		impact = "nothing in this namespace is visible"
	}
	if impact != "" {
		s.logMissingPermission(r.resource, r.group, r.namespace, "get, list, watch", impact)
	}
}

// logMissingPermission logs a missing permission with its impact and the RBAC rule that grants it. It logs
// once per resource and namespace. MissingPermissions lists the permission until it is cleared.
func (d *Driver) logMissingPermission(resource, group, namespace, verbs, impact string) {
	roleKind, scope := "Role", namespace
	if namespace == "" {
		roleKind = "ClusterRole"
		scope = "all namespaces"
	}
	key := permissionKey(resource, namespace)
	rule := fmt.Sprintf("{apiGroups: [%q], resources: [%q], verbs: [%s]}", group, resource, verbs)
	d.mu.Lock()
	d.missingPermissions[key] = orchestrator.MissingPermission{
		Resource:  resource,
		Namespace: namespace,
		Impact:    impact,
		Rule:      rule,
	}
	alreadyLogged := d.loggedMissingPermissions[key]
	d.loggedMissingPermissions[key] = true
	d.mu.Unlock()
	if alreadyLogged {
		return
	}
	d.log.Error("missing permission", "resource", resource, "namespace", scope, "costs", impact,
		"add to the "+roleKind+" of the scaler", "- "+rule)
}
