package access

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A StreamSubscription is a function's subscription to a stream, at the time of a delivery.
type StreamSubscription struct {
	Stream string
	Spec   *function.Specification
	// IsDeclaredButUnlisted means that an annotation admitted the stream, though Spec lacks it for the moment.
	IsDeclaredButUnlisted bool
}

// DecideMessage decides on the delivery of a stream message to a path. The queue admits only subscribers that agree
// with a stream's visibility, but a function may have become private since, and no annotation ends a subscription that
// an operator has made.
func (s StreamSubscription) DecideMessage(path string, publisher *wire.Publisher) Decision {
	declared, isDeclared := s.Spec.StreamSubscription(s.Stream)
	isPublic := s.Spec.PathVisibility(path) == function.Public && !s.Spec.RequireKey
	switch {
	case isDeclared:
		isPublic = declared.Visibility == function.Public
	case s.IsDeclaredButUnlisted:
		isPublic = true
	}
	if publisher.GetExternal() && !isPublic {
		return Deny
	}
	lacksPrefix := !isDeclared || slices.Contains(s.Spec.StreamsWithoutPrefix, s.Stream)
	return decidePublisher(s.Spec, path, publisher, lacksPrefix)
}
