package httpapi

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
)

// HeaderForwardCredentials lets a publisher forward its Authorization and Cookie fields to subscribers in all
// namespaces.
const HeaderForwardCredentials = "Slimfaas-Forward-Credentials"

// RequestInfo holds what the API has determined about an HTTP request: its route, its caller and its function.
type RequestInfo struct {
	route.Route
	// Function is set for routes that call a function, once the caller has been authorized to call it.
	Function *replica.Function
	// Port is set together with Function if the request arrived on one of the function's own ports.
	Port *replica.Port
	// ProjectPort is set if the request arrived on a port of a local stack or project. Route then has the translated name.
	ProjectPort *projects.Port
	// IsFromRelay is true if the caller is a replica whose X-Forwarded-For, -Proto and -Host reach the function.
	IsFromRelay bool
	// OnInternalPort is true if the request arrived on the internal port.
	OnInternalPort bool
	// Caller is the original client, after trusted proxies have been resolved.
	Caller access.Principal
	// IsPreflight is true for a CORS preflight request that is forwarded to the function.
	IsPreflight bool
	// AcceptedStatus is the response status for a call from SlimFaas/AsyncPaths, and zero for any other request.
	AcceptedStatus int
	// ExpectedUnavailable is true if the edge responded in place of a sleeping or starting function, as the
	// caller or the function's configuration requested. Such a call does not count as a failure, whatever its
	// status. ResponseAborted is true if the function did not finish its response, which counts as a failure
	// even after status 200.
	ExpectedUnavailable, ResponseAborted bool
	// ResponseStream is set if the function's response has no known length, and for the edge's own event streams and
	// upgraded connections.
	ResponseStream counters.Stream
	// WorkerAuthorization is a worker's Authorization header, before API keys were removed from it.
	WorkerAuthorization []string
	// BodyLimit is the maximum size of the request body. A handler may lower it.
	BodyLimit storedrequest.Limit
	// LiftBodyLimit removes the limit on the size of the request body. It is nil except for a gRPC call under the
	// default limit.
	LiftBodyLimit func()
	// ReceivedAt is the time at which the request was read.
	ReceivedAt time.Time

	portConn          *PortConn // nil unless the request arrived on a function's port
	api               *API
	span              tracing.RequestSpan
	writer            responseWriter // wraps the server's writer; stored by value to save an allocation
	stallStream       *stall.Stream  // nil unless the request is an HTTP/2 stream that may stall
	hasAwaitedAddress bool           // see API.AwaitAddress
	wasShed           bool           // the request was refused because of CPU overload

	hasAwaitedEnvironment bool // see API.AwaitEnvironment

	// strictOriginsExemption is the host name or origin that Options.StrictOrigins would refuse, but that the
	// functions' annotations allow.
	strictOriginsExemption strictOriginsExemption
}

// QuotaKey returns the identity to which per-caller limits apply. Internal callers get the zero value, which
// has no per-caller limit.
func (info *RequestInfo) QuotaKey() quota.Caller {
	if info.Caller.May(access.ExceedQuota) {
		return quota.Caller{}
	}
	return quota.CallerOf(info.Caller.KeyHolder, info.Caller.Addr)
}

// applicationKeyHeaders are the usual headers in which applications take their users' keys.
var applicationKeyHeaders = [...]string{"X-Api-Key", "Api-Key", "X-Auth-Token"}

// CredentialsHash identifies the credentials of a request: the name of the API key's holder, the Authorization header
// and the applicationKeyHeaders. Cookies change often, so they count only without the first two. All requests without
// any have the same hash. The queue stores these hashes, so that of a request must not change between releases.
func (info *RequestInfo) CredentialsHash(r *http.Request) []byte {
	var credentials string
	switch {
	case info.Caller.KeyHolder != "":
		credentials = "key " + info.Caller.KeyHolder
	case r.Header["Authorization"] != nil:
		credentials = "authorization " + strings.Join(r.Header["Authorization"], "\x00")
	default:
		credentials = "cookie " + strings.Join(r.Header["Cookie"], "; ")
	}
	hash := sha256.New()
	_, _ = io.WriteString(hash, credentials) // a hash never fails
	addHeader := func(name string) {
		if values := r.Header[name]; values != nil {
			_, _ = fmt.Fprintf(hash, "\n%s %q", name, values) // no header has a line break
		}
	}
	if info.Caller.KeyHolder != "" {
		addHeader("Authorization") // the edge has removed its own key from it
	}
	for _, name := range applicationKeyHeaders {
		addHeader(name)
	}
	return hash.Sum(nil)[:16]
}

// CallerID keeps the idempotency keys of different callers apart. It is a hash of the name of the API key's holder, or
// else of the Authorization header, or else of the address.
func (info *RequestInfo) CallerID(r *http.Request) (id storedrequest.CallerID) {
	identityParts := []string{"caller", quota.CallerOf(info.Caller.KeyHolder, info.Caller.Addr).Name()}
	if authorizations := r.Header["Authorization"]; info.Caller.KeyHolder == "" && len(authorizations) > 0 {
		identityParts = append([]string{"authorization"}, authorizations...)
	}
	sum := sha256.Sum256([]byte(strings.Join(identityParts, "\x00")))
	copy(id[:], sum[:])
	return id
}
