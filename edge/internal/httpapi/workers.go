package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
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
	a.OpenWorkers = routes.AllowAnyone
	a.SetPrecheck(route.Worker, a.authenticateWorker)
	serveConnect := func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		identity, ok := a.workerIdentity(info)
		if !ok {
			RefuseAccess(w, access.RegisterWorker, access.DenyNoKey)
			return
		}
		routes.Accept(w, r, identity)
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
				if a.authorizeRoute(w, r, info) {
					serveConnect(w, r, info)
				}
			case info.Family == route.NotBuilt:
				serveNotImplemented(w, r, info)
			default:
				Refuse(w, validate.NotFound())
			}
		})
	})
}

// authenticateWorker completes the principal of a worker. Who that is matters, because a worker receives the calls of
// the name that it registers, including the callers' credentials.
func (a *API) authenticateWorker(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if !worker.IsUpgradeRequest(r) {
		writeBadRequest(w, "Expected a WebSocket request.")
		return false
	}
	// WebSocket clients often cannot set headers, so the key may be in the URL.
	_, password, _ := r.BasicAuth()
	info.Caller.KeyHolder = cmp.Or(info.Caller.KeyHolder, a.CallerKeys.HolderOf(password),
		a.CallerKeys.HolderOf(r.URL.Query().Get("key")))
	if info.Caller.KeyHolder == "" {
		a.AwaitAddress(r, info)
	}
	if !a.FunctionTableSynced() && !info.Caller.May(access.RegisterWorker) {
		refuseFunctionTableNotSynced(w)
		return false
	}
	return true
}

// workerIdentity describes an authorized worker to the hub. ok is false if its address has just lost its permissions.
func (a *API) workerIdentity(info *RequestInfo) (identity worker.Identity, ok bool) {
	caller := info.Caller // a copy, because the connection outlives the request
	if namespace, isReplica := caller.WorkerNamespace(); isReplica {
		return worker.Identity{Namespace: namespace}, true
	}
	identity.QuotaCaller = info.QuotaKey()
	switch {
	case caller.May(access.ChooseWorkerName):
	case caller.KeyHolder != "":
		keysVersion := info.callerKeysVersion
		identity.KeyOwner = caller.KeyHolder
		identity.AllowExternal = a.OpenWorkers
		identity.PermissionsChanged = func() bool { return a.CallerKeys.Version() != keysVersion }
	case a.OpenWorkers:
		identity.AllowExternal = true
		// A trusted replica may connect before the function table has its address, and is then taken for
		// external. Once its address is known, this identity is outdated, so that the worker is authenticated
		// again.
		identity.PermissionsChanged = func() bool {
			_, isReplica := caller.WorkerNamespace()
			return isReplica
		}
	default:
		return identity, false
	}
	return identity, true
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
	maxMessageBytes := e.MaxWorkerMessageBytes(info.Name, info.Subpath, &info.Caller)
	if limit := workerBodyLimit(maxMessageBytes, r); maxMessageBytes > 0 && bodyBytes > limit.Bytes {
		problem.Write(w, limit.TooLargeProblem())
		return false
	}
	return true
}
