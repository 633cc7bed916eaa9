package storedrequest

import (
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TakeCredentials removes the Authorization and Cookie headers from stored, and returns them.
func TakeCredentials(stored *wire.StoredRequest) (credentials []*wire.Header) {
	stored.Headers = slices.DeleteFunc(stored.GetHeaders(), func(h *wire.Header) bool {
		isCredential := h.GetName() == "Authorization" || h.GetName() == "Cookie"
		if isCredential {
			credentials = append(credentials, h)
		}
		return isCredential
	})
	return credentials
}

// PrepareStreamMessage applies the access rules of events to a stream message that is about to be sent to a function.
// It restores the credentials that the function may have, and reports whether the function may have the message. Any
// other request is left as it is.
func PrepareStreamMessage(stored *wire.StoredRequest, record *wire.FunctionRecord, spec *function.Specification) bool {
	publisher := stored.GetPublisher()
	if publisher == nil {
		return true
	}
	if publisher.GetCredentialsNamespace() == record.GetNamespace() {
		stored.Headers = append(stored.Headers, publisher.GetCredentials()...)
	}
	if !publisher.GetExternal() {
		return !publisher.GetForwarded() || !spec.IsExplicitlyPrivate(stored.GetPath())
	}
	subscription := access.StreamSubscription{
		Stream:                headerValue(stored, wire.HeaderStreamName),
		Spec:                  spec,
		IsDeclaredButUnlisted: publisher.GetSubscribedByAnnotation() && !record.HasStreamList(),
	}
	resource := access.Resource{Path: stored.GetPath(), Subscription: &subscription}
	return access.Decide(&access.Principal{}, access.DeliverMessage, resource) == access.Allow
}
