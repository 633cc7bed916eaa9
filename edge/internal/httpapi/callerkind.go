package httpapi

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/typed"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// classifyCaller returns whether the caller is internal, has an API key, or is external without a key. This
// kind selects the queue quota that a call counts against. It also returns a caller ID, which keeps the
// idempotency keys of different callers apart. The ID is a hash of the name of the API key's holder, or else
// of the Authorization header, or else of the address.
func (a *API) classifyCaller(r *http.Request, info *RequestInfo) (kind wire.CallerKind, id message.CallerID) {
	identityParts := []string{"caller", quota.CallerOf(info.KeyHolder, info.Caller.Addr).Name()}
	if authorizations := r.Header["Authorization"]; info.KeyHolder == "" && len(authorizations) > 0 {
		identityParts = append([]string{"authorization"}, authorizations...)
	}
	switch {
	// With a nil function, it is enough that the caller is internal to any one function.
	case a.isInternalToFunctionOrAny(info, nil):
		kind = wire.CallerKind_CALLER_KIND_INTERNAL
	case info.KeyHolder != "":
		kind = wire.CallerKind_CALLER_KIND_KEY
	default:
		kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	}
	sum := sha256.Sum256([]byte(strings.Join(identityParts, "\x00")))
	copy(id[:], sum[:])
	return kind, id
}

// callerNamespaceTrust describes a caller that is internal only to some namespaces, such as a function's
// replica. The protocol calls such a caller a neighbor, because it runs next to the jobs of those namespaces.
// Only the queue knows each job's namespace, so the edge sends this description and the queue decides on
// access.
//
// The result lists the Namespaces in which the caller is internal, the caller's kind in all others
// (Elsewhere), and whether it lacks an API key that is required there (LockedOut). It is nil if kind, which
// comes from classifyCaller, applies in every namespace.
func (a *API) callerNamespaceTrust(info *RequestInfo, kind wire.CallerKind) *wire.JobNeighbor {
	// info.Caller.IsInternal means that the caller is internal to all namespaces.
	if kind != wire.CallerKind_CALLER_KIND_INTERNAL || info.Caller.IsInternal {
		return nil
	}
	trust := &wire.JobNeighbor{
		Namespaces: a.Functions.NamespacesTrusting(info.Caller.Addr), Elsewhere: wire.CallerKind_CALLER_KIND_OUTSIDE,
	}
	if info.KeyHolder != "" {
		trust.Elsewhere = wire.CallerKind_CALLER_KIND_KEY
	} else {
		trust.LockedOut = a.CallerKeys != nil && info.Family.RequiresKey()
	}
	return trust
}

// checkDelayAllowed reports whether the caller may request options.Delay, and refuses the request if not. If
// API keys are configured, callers without one are limited to MaxKeylessDelay, so that they cannot fill the
// queue with calls that are not due for weeks.
func (a AsyncRoutes) checkDelayAllowed(w http.ResponseWriter, options message.CallOptions) bool {
	if a.api.CallerKeys == nil || a.MaxKeylessDelay <= 0 || options.CallerKind != wire.CallerKind_CALLER_KIND_OUTSIDE ||
		options.Delay <= a.MaxKeylessDelay {
		return true
	}
	Refuse(w, validate.Refusal{
		Status: http.StatusForbidden, Type: "key-required", Title: "API key required for this delay",
		Detail: "Without an API key, SlimFaas-Delay is limited to " +
			typed.FormatDuration(a.MaxKeylessDelay.Round(time.Second)) +
			" (EDGE_KEYLESS_MAX_DELAY). Send a key in the SlimFaas-Api-Key header or as Authorization: Bearer.",
	})
	return false
}

// queueFullDetail returns the error message for a call that the queue rejected because it is full. err must
// be the EnqueueError itself, not an error that wraps it. Its Reason says which limit was reached: the
// function's share of the queue (REASON_FUNCTION), or the share of all external callers without an API key
// (REASON_OUTSIDE).
func queueFullDetail(err error, hasIdempotencyKey bool) string {
	reason := wire.Reason_REASON_UNSPECIFIED
	if r, ok := err.(interface{ Reason() wire.Reason }); ok {
		reason = r.Reason()
	}
	text := "the queue is full"
	switch {
	case reason == wire.Reason_REASON_FUNCTION:
		text = "the function has used its quota of the queue (QUEUE_SHARE_PERCENT)"
	case reason == wire.Reason_REASON_OUTSIDE:
		text = "callers without an API key have used their shared quota of the queue (QUEUE_SHARE_PERCENT)"
	case hasIdempotencyKey:
		text = "the queue is full or has reached its limit of idempotency keys"
	}
	text = "The call was not enqueued: " + text + ". Retry later"
	if hasIdempotencyKey {
		text += ", or without " + message.HeaderIdempotencyKey
	}
	return text + "."
}
