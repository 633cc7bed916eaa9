package httpapi

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
)

// Request holds what the API has determined about an HTTP request: its route, its caller and its function.
type Request struct {
	route.Route
	// Function is set for route families that call a function. The caller is allowed to see the
	// function.
	Function *replica.Function
	// OnInternalListener is true if the request arrived on the internal listener.
	OnInternalListener bool
	// Caller is the original client, after trusted proxies have been resolved.
	Caller access.Caller
	// KeyHolder is the name under which the caller's API key is listed, or empty if no valid key was sent.
	KeyHolder string
	// Preflight is true for a CORS preflight request that is forwarded to the function.
	Preflight bool
	// AcceptedStatus is the response status for an accepted async call. Zero means 202.
	AcceptedStatus int
	// ExpectedUnavailable is true if the edge responded in place of a sleeping or starting function, as the
	// caller or the function's configuration requested. Such a call does not count as a failure.
	// ResponseAborted is true if the function did not finish its response. Neither can be told from the
	// status.
	ExpectedUnavailable, ResponseAborted bool
	// Start is the time at which the request was read.
	Start time.Time

	inputs    resolveInputs
	reusable  bool // AdmitAgain may reuse the result of resolveRequest
	span      tracing.RequestSpan
	bodyLimit message.Limit
	writer    responseWriter // wraps the ResponseWriter; is a field to save an allocation
	wasShed   bool           // the request was refused because of CPU overload

	exception exception // set only with StrictOrigins

	dataNamespace string // the namespace of /data requests; empty means SlimFaas's own
}

// QuotaKey returns the identity to which per-caller limits apply. Internal callers get the zero value, which
// has no per-caller limit.
func (in *Request) QuotaKey() quota.Caller {
	if in.Caller.Internal {
		return quota.Caller{}
	}
	return quota.CallerOf(in.KeyHolder, in.Caller.Addr)
}
