package apiclient

import (
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IsForbidden reports whether the API server responded with 403 Forbidden or 401 Unauthorized.
func IsForbidden(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) }

// IsDenied reports whether the API server has judged a request and rejected it, so that repeating it will not help. A
// 401 says nothing about the request: the token was not accepted, or could not be checked.
func IsDenied(err error) bool {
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
		(apierrors.IsUnauthorized(err) && IsWebhookDenial(err.Error()))
}

// IsWebhookDenial reports whether a message is the verdict of an admission webhook, which may choose any status.
func IsWebhookDenial(message string) bool { return strings.Contains(message, "denied the request") }

// isRecoverableWatchError reports whether the informer recovers from err by relisting, without missing
// anything: the requested resource version has expired or is newer than the API server's cache, or the server
// does not support streaming lists.
func isRecoverableWatchError(err error) bool {
	return apierrors.IsResourceExpired(err) || apierrors.IsGone(err) || apierrors.IsInvalid(err) ||
		apierrors.HasStatusCause(err, metav1.CauseTypeResourceVersionTooLarge)
}
