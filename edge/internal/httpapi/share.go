package httpapi

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sender returns the kind of caller whose share of the queue the call counts against, and the
// identity that scopes idempotency keys. The identity is the holder of the API key, else the
// Authorization header, else the address.
func (a *API) sender(r *http.Request, in *Request) (kind wire.CallerKind, who message.Caller) {
	identity := []string{"caller", quota.CallerOf(in.Holder, in.Caller.Addr).Name()}
	if shown := r.Header["Authorization"]; in.Holder == "" && len(shown) > 0 {
		identity = append([]string{"authorization"}, shown...)
	}
	switch {
	case a.insider(in, nil):
		kind = wire.CallerKind_CALLER_KIND_INTERNAL
	case in.Holder != "":
		kind = wire.CallerKind_CALLER_KIND_KEY
	default:
		kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	}
	sum := sha256.Sum256([]byte(strings.Join(identity, "\x00")))
	copy(who[:], sum[:])
	return kind, who
}

// neighbor lists the namespaces in which the caller is internal by address. The queue needs the
// list because the queue knows the namespaces of jobs. kind comes from sender. A nil result means
// kind holds in every namespace.
func (a *API) neighbor(in *Request, kind wire.CallerKind) *wire.JobNeighbor {
	if kind != wire.CallerKind_CALLER_KIND_INTERNAL || in.Caller.Internal {
		return nil
	}
	neighbor := &wire.JobNeighbor{Namespaces: a.Functions.TrustedIn(in.Caller.Addr), Elsewhere: wire.CallerKind_CALLER_KIND_OUTSIDE}
	if in.Holder != "" {
		neighbor.Elsewhere = wire.CallerKind_CALLER_KIND_KEY
	} else {
		neighbor.LockedOut = a.Keys != nil && in.Family.Keyed()
	}
	return neighbor
}

// mayDelay reports whether the caller may delay a call for so long, and refuses the request if not.
// If keys are configured, callers without a key may not fill the queue for a month.
func (o Async) mayDelay(w http.ResponseWriter, options message.CallOptions) bool {
	if o.api.Keys == nil || o.KeylessDelay <= 0 || options.From != wire.CallerKind_CALLER_KIND_OUTSIDE || options.Delay <= o.KeylessDelay {
		return true
	}
	Refuse(w, validate.Refusal{
		Status: http.StatusForbidden, Type: "key-required", Title: "A key is required for such a delay",
		Detail: "Without a key SlimFaas-Delay is at most " + o.KeylessDelay.Round(time.Second).String() + " (EDGE_KEYLESS_MAX_DELAY). Show a key in the header SlimFaas-Api-Key, or as Authorization: Bearer.",
	})
	return false
}

// fullBecause returns the text for a caller who finds the queue full. The reason comes from the
// queue.
func fullBecause(err error, keyed bool) string {
	reason := wire.Reason_REASON_UNSPECIFIED
	if r, ok := err.(interface{ Reason() wire.Reason }); ok { //nolint:errorlint // refuse has unwrapped it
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
