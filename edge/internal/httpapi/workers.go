package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// WorkerRoutes configures /ws. A worker is a process that connects there by WebSocket, and registers a
// function name to receive that function's calls.
type WorkerRoutes struct {
	// Accept takes over the connection of an authorized worker.
	Accept func(http.ResponseWriter, *http.Request, worker.Identity)
	// AllowAnyone lets anyone register any name. A worker that is admitted only by this setting counts as external.
	AllowAnyone bool
	// OnPublicListener serves /ws on the public and internal listeners too.
	OnPublicListener bool
}

// HandleWorkers registers /ws, and returns the handler for the workers' own listener.
func (a *API) HandleWorkers(routes WorkerRoutes) http.Handler {
	serveConnect := func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		a.serveWorkerConnect(routes, w, r, info)
	}
	if routes.OnPublicListener {
		a.Handle(route.Worker, serveConnect)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info := &RequestInfo{}
		a.runHandler(a.beginRequest(w, r, info, false), info, func(
			w http.ResponseWriter, r *http.Request, info *RequestInfo,
		) {
			w = a.resolveRequest(w, r, info)
			switch {
			case w == nil:
			case info.Family == route.Worker:
				serveConnect(w, r, info)
			case info.Family == route.NotBuilt:
				serveNotImplemented(w, r, info)
			default:
				Refuse(w, validate.NotFound())
			}
		})
	})
}

// serveWorkerConnect authenticates a worker and passes its connection to routes.Accept. The check matters
// because a worker receives the calls of the name that it registers, including the callers' credentials.
func (a *API) serveWorkerConnect(routes WorkerRoutes, w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	if !worker.IsUpgradeRequest(r) {
		writeBadRequest(w, "Expected a WebSocket request.")
		return
	}
	// WebSocket clients often cannot set headers, so the key may be in the URL.
	_, password, _ := r.BasicAuth()
	info.KeyHolder = cmp.Or(info.KeyHolder, a.CallerKeys.HolderOf(password),
		a.CallerKeys.HolderOf(r.URL.Query().Get("key")))
	if info.KeyHolder == "" {
		a.awaitJobRunAddress(r, info)
	}
	caller := info.Caller
	var trustedNamespaces []string
	if !caller.FromWebPage {
		trustedNamespaces = a.Functions.NamespacesTrusting(caller.Addr)
	}
	identity, keysVersion := worker.Identity{QuotaCaller: info.QuotaKey()}, info.callerKeysVersion
	switch {
	case len(trustedNamespaces) > 0:
		identity = worker.Identity{Namespace: trustedNamespaces[0]}
	// An internal caller needs no key, and keeps the default identity.
	case caller.IsInternal:
	case info.KeyHolder != "":
		identity.KeyOwner, identity.AllowExternal = info.KeyHolder, routes.AllowAnyone
		identity.PermissionsChanged = func() bool { return a.CallerKeys.Version() != keysVersion }
	case routes.AllowAnyone:
		identity.AllowExternal = true
		// A trusted replica may connect before the function table has its address, and is then taken for
		// external. Once its address is known, this identity is outdated, so that the worker is authenticated
		// again.
		identity.PermissionsChanged = func() bool { return !caller.FromWebPage && a.Functions.Trusts(caller.Addr) }
	case !a.FunctionTableSynced():
		refuseFunctionTableNotSynced(w)
		return
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="slimfaas"`)
		problem.Write(w, problem.Problem{
			Status: http.StatusUnauthorized, Type: "urn:slimfaas:key-required", Title: "API key required",
			Detail: "An external worker must send an API key from EDGE_API_KEYS_FILE, as ws://name:key@host/ws or as ?key=. " +
				"EDGE_WORKERS lists the function names that each key may register.",
		})
		return
	}
	routes.Accept(w, r, identity)
}

// workerBodyLimit returns the body limit for r, given that the whole request must fit into a WebSocket
// message of maxMessageBytes.
func workerBodyLimit(maxMessageBytes int64, r *http.Request) message.Limit {
	return message.Limit{
		Bytes: protocol.MaxBodySize(maxMessageBytes, r.Host, r.RequestURI, r.Header),
		Setting: fmt.Sprintf("the worker's message limit is %d bytes; if its client supports more, add ?maxMessage=BYTES "+
			"to the worker's URL", maxMessageBytes),
	}
}

// checkCallFitsWorkers lowers the body limit of an async call to what the function's workers accept. If
// Content-Length exceeds it, it refuses the request and returns false.
func checkCallFitsWorkers(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	maxMessageBytes := info.Function.Spec().MaxMessage
	if maxMessageBytes == 0 {
		return true
	}
	if limit := workerBodyLimit(maxMessageBytes, r); limit.Bytes < info.bodyLimit.Bytes {
		info.bodyLimit = limit
	}
	if r.ContentLength > info.bodyLimit.Bytes {
		problem.Write(w, info.bodyLimit.TooLargeProblem())
		return false
	}
	return true
}

// checkEventFitsWorkers refuses an event that is too large for a subscribed worker, and returns false in that
// case.
func (e EventRoutes) checkEventFitsWorkers(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, bodyBytes int64,
) bool {
	// A body this small fits into any worker's messages, so the subscribers need not be looked up.
	if bodyBytes < protocol.DefaultMaxMessageSize/4 || e.MaxWorkerMessageBytes == nil {
		return true
	}
	maxMessageBytes := e.MaxWorkerMessageBytes(info.Name, info.Caller)
	if limit := workerBodyLimit(maxMessageBytes, r); maxMessageBytes > 0 && bodyBytes > limit.Bytes {
		problem.Write(w, limit.TooLargeProblem())
		return false
	}
	return true
}
