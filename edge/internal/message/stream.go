package message

import (
	"slices"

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
//
// The queue admits only subscribers that agree with a stream's visibility. This check is for a function that has become
// private since, and in particular for one that was subscribed by request, which no annotation would unsubscribe.
func PrepareStreamMessage(stored *wire.StoredRequest, record *wire.FunctionRecord, spec *function.Specification) bool {
	publisher := stored.GetPublisher()
	if publisher == nil {
		return true
	}
	if publisher.GetCredentialsNamespace() == record.GetNamespace() {
		stored.Headers = append(stored.Headers, publisher.GetCredentials()...)
	}
	if !publisher.GetExternal() {
		return true
	}
	if subscription, ok := spec.StreamSubscription(headerValue(stored, wire.HeaderStreamName)); ok {
		return subscription.Visibility == function.Public
	}
	if publisher.GetSubscribedByAnnotation() && !record.GetListsStreams() {
		return true // the annotation that admitted the public stream still applies, though the record lacks it
	}
	return spec.PathVisibility(stored.GetPath()) == function.Public && !spec.RequireKey
}
