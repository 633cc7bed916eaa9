// Package workerapi serves /ws, where workers connect.
package workerapi

import (
	"cmp"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
)

// Hub holds the connections of workers. *worker.Hub implements it.
type Hub interface {
	// Accept takes over the connection of an authorized worker.
	Accept(http.ResponseWriter, *http.Request, worker.Identity)
}

// Routes configures /ws.
type Routes struct {
	Hub Hub
	// AllowAnyone lets anyone register any name. A worker that is admitted only by this setting counts as external.
	AllowAnyone bool
	// OnPublicPort serves /ws on the public and internal ports too.
	OnPublicPort bool

	api *httpapi.API
}

// Register registers /ws, and returns the handler for the workers' own listener.
func Register(api *httpapi.API, routes Routes) http.Handler {
	routes.api = api
	api.OpenWorkers = routes.AllowAnyone
	api.SetPrecheck(route.Worker, routes.authenticateWorker)
	serveConnect := func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		identity, ok := routes.workerIdentity(r, info)
		if !ok {
			httpapi.RefuseAccess(w, access.RegisterWorker, access.DenyNoKey)
			return
		}
		info.ResponseStream = counters.NewStandingStream()
		routes.Hub.Accept(w, r, identity)
	}
	if routes.OnPublicPort {
		api.Handle(route.Worker, serveConnect)
	}
	return api.SingleRouteHandler(route.Worker, serveConnect)
}

// authenticateWorker completes the principal of a worker. Who that is matters, because a worker receives the calls of
// the name that it registers, including the callers' credentials.
func (routes Routes) authenticateWorker(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) bool {
	if !worker.IsUpgradeRequest(r) {
		httpapi.WriteBadRequest(w, "Expected a WebSocket request.")
		return false
	}
	info.Caller.KeyHolder = credentialsOf(r, info).holder(routes.api.CallerKeys)
	_, ok := routes.api.AwaitEnvironment(w, r, info, func(namespace string) bool {
		return namespace != routes.api.Functions.NamespaceRules().Own
	})
	if !ok {
		return false
	}
	if info.Caller.KeyHolder == "" {
		routes.api.AwaitAddress(r, info)
	}
	if !routes.api.FunctionTable.Synced() && !info.Caller.May(access.RegisterWorker) {
		httpapi.RefuseFunctionTableNotSynced(w)
		return false
	}
	return true
}

// credentials are the parts of a worker's request that may hold an API key. WebSocket clients often cannot set headers,
// so the key may be in the URL.
type credentials struct {
	header             http.Header
	password, queryKey string
}

func credentialsOf(r *http.Request, info *httpapi.RequestInfo) credentials {
	_, password, _ := r.BasicAuth()
	header := http.Header{apikey.Header: r.Header[apikey.Header], "Authorization": info.WorkerAuthorization}
	return credentials{
		header:   header.Clone(), // the connection outlives the request
		password: password,
		queryKey: r.URL.Query().Get("key"),
	}
}

// holder returns the name under which the key is listed at the moment, or "" if it is not listed.
func (c credentials) holder(keys *apikey.Keys) string {
	name, _ := keys.AuthenticateAndStripKey(c.header.Clone())
	return cmp.Or(name, keys.HolderOf(c.password), keys.HolderOf(c.queryKey))
}

// workerIdentity describes an authorized worker to the hub. ok is false if its address has just lost its permissions.
func (routes Routes) workerIdentity(r *http.Request, info *httpapi.RequestInfo) (identity worker.Identity, ok bool) {
	caller := info.Caller // a copy, because the connection outlives the request
	if namespace, isReplica := caller.WorkerNamespace(); isReplica {
		return worker.Identity{Namespace: namespace}, true
	}
	identity.QuotaCaller = info.QuotaKey()
	identity.Environment = caller.Namespace()
	switch {
	case caller.May(access.ChooseWorkerName):
	case caller.KeyHolder != "":
		presented := credentialsOf(r, info)
		identity.KeyOwner = caller.KeyHolder
		identity.AllowExternal = routes.api.OpenWorkers
		identity.PermissionsChanged = func() bool { return presented.holder(routes.api.CallerKeys) != caller.KeyHolder }
	case routes.api.OpenWorkers:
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
