package httpapi

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// classifyCaller returns the kind of caller, which selects the queue quota that a call counts against, and
// the ID that scopes its idempotency keys. The ID is a hash of the API key's holder, or else of the
// Authorization header, or else of the address.
func (a *API) classifyCaller(r *http.Request, in *Request) (kind wire.CallerKind, id message.Caller) {
	identity := []string{"caller", quota.CallerOf(in.KeyHolder, in.Caller.Addr).Name()}
	if credentials := r.Header["Authorization"]; in.KeyHolder == "" && len(credentials) > 0 {
		identity = append([]string{"authorization"}, credentials...)
	}
	switch {
	case a.isInternal(in, nil):
		kind = wire.CallerKind_CALLER_KIND_INTERNAL
	case in.KeyHolder != "":
		kind = wire.CallerKind_CALLER_KIND_KEY
	default:
		kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	}
	sum := sha256.Sum256([]byte(strings.Join(identity, "\x00")))
	copy(id[:], sum[:])
	return kind, id
}

// namespaceTrust lists the namespaces in which the caller is internal because of its address, and its kind in
// all others. The queue makes the final decision, because only it knows the namespace of each job. kind comes
// from classifyCaller. A nil result means that kind applies in every namespace.
func (a *API) namespaceTrust(in *Request, kind wire.CallerKind) *wire.JobNeighbor {
	if kind != wire.CallerKind_CALLER_KIND_INTERNAL || in.Caller.Internal {
		return nil
	}
	neighbor := &wire.JobNeighbor{
		Namespaces: a.Functions.TrustedIn(in.Caller.Addr), Elsewhere: wire.CallerKind_CALLER_KIND_OUTSIDE,
	}
	if in.KeyHolder != "" {
		neighbor.Elsewhere = wire.CallerKind_CALLER_KIND_KEY
	} else {
		neighbor.LockedOut = a.Keys != nil && in.Family.RequiresKey()
	}
	return neighbor
}

// checkDelay reports whether the caller may delay a call for so long, and refuses the request if not. If API
// keys are configured, callers without one must not be able to occupy the queue for a month.
func (a Async) checkDelay(w http.ResponseWriter, options message.CallOptions) bool {
	if a.api.Keys == nil || a.MaxKeylessDelay <= 0 || options.From != wire.CallerKind_CALLER_KIND_OUTSIDE ||
		options.Delay <= a.MaxKeylessDelay {
		return true
	}
	Refuse(w, validate.Refusal{
		Status: http.StatusForbidden, Type: "key-required", Title: "A key is required for such a delay",
		Detail: "Without a key SlimFaas-Delay is at most " + a.MaxKeylessDelay.Round(time.Second).String() +
			" (EDGE_KEYLESS_MAX_DELAY). Show a key in the header SlimFaas-Api-Key, or as Authorization: Bearer.",
	})
	return false
}

// queueFullDetail returns the problem detail for a call that the queue rejected as full. keyed is true if the
// call had an idempotency key.
func queueFullDetail(err error, keyed bool) string {
	reason := wire.Reason_REASON_UNSPECIFIED
	if r, ok := err.(interface{ Reason() wire.Reason }); ok { //nolint:errorlint // already unwrapped
		reason = r.Reason()
	}
	text := "the queue is full"
	switch {
	case reason == wire.Reason_REASON_FUNCTION:
		text = "the function has as much in the queue as one function may (QUEUE_SHARE_PERCENT)"
	case reason == wire.Reason_REASON_OUTSIDE:
		text = "callers without a key have as much in the queue as they may together (QUEUE_SHARE_PERCENT)"
	case keyed:
		text = "the queue is full, or remembers as many idempotency keys as it may"
	}
	text = "Nothing was enqueued: " + text + ". Send the call again later"
	if keyed {
		text += ", or without " + message.HeaderIdempotencyKey
	}
	return text + "."
}
