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

// StreamName returns the name of the stream whose message is being delivered.
func StreamName(stored *wire.StoredRequest) string { return headerValue(stored, wire.HeaderStreamName) }

// PrepareStreamMessage applies the access rules of events to a stream message that is about to be sent to a function.
// It restores the credentials that the function may have, and decides whether the function may have the message. Any
// other request is left as it is, and allowed.
func PrepareStreamMessage(
	stored *wire.StoredRequest, record *wire.FunctionRecord, spec *function.Specification,
) access.Decision {
	publisher := stored.GetPublisher()
	if publisher == nil {
		return access.Allow
	}
	if publisher.GetCredentialsNamespace() == record.GetNamespace() {
		stored.Headers = append(stored.Headers, publisher.GetCredentials()...)
	}
	subscription := access.StreamSubscription{
		Stream:                StreamName(stored),
		Spec:                  spec,
		IsDeclaredButUnlisted: publisher.GetSubscribedByAnnotation() && !record.HasStreamList(),
	}
	return subscription.DecideMessage(stored.GetPath(), publisher)
}
