package access

import "github.com/slimfaas/slimfaas/shared/function"

// A StreamSubscription is a function's subscription to a stream, at the time of a delivery.
type StreamSubscription struct {
	Stream string
	Spec   *function.Specification
	// IsDeclaredButUnlisted means that an annotation admitted the stream, though Spec lacks it for the moment.
	IsDeclaredButUnlisted bool
}

// decideMessage decides on an external publisher's message. The queue admits only subscribers that agree with a
// stream's visibility, but a function may have become private since, and no annotation ends a subscription that an
// operator has made.
func decideMessage(r Resource) Decision {
	if r.Subscription == nil {
		return Deny
	}
	spec := r.Subscription.Spec
	declared, isDeclared := spec.StreamSubscription(r.Subscription.Stream)
	switch {
	case spec.IsExplicitlyPrivate(r.Path):
		return Deny
	case isDeclared:
		return allowIf(declared.Visibility == function.Public)
	case r.Subscription.IsDeclaredButUnlisted:
		return Allow
	}
	return allowIf(spec.PathVisibility(r.Path) == function.Public && !spec.RequireKey)
}
