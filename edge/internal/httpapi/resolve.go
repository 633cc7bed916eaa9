package httpapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// resolveRequest determines the caller and the route, stores them in info, and returns the writer to use for
// the response. It returns nil if it has already responded.
func (a *API) resolveRequest(w http.ResponseWriter, r *http.Request, info *RequestInfo) http.ResponseWriter {
	// A gRPC error has the HTTP status 200, which a proxy that asks a login service with GET would take for a yes.
	if r.Method == http.MethodPost && grpcwire.IsCall(r) {
		info.writer.useGRPC()
	}
	onInternalPort := info.OnInternalPort
	if offeredProtocols := r.Header["Upgrade"]; offeredProtocols != nil {
		r.Header["Upgrade"] = header.FilterUpgrades(offeredProtocols)
		if len(r.Header["Upgrade"]) == 0 {
			delete(r.Header, "Upgrade")
		}
	}
	// RFC 9112 §6.1: after a request with both Transfer-Encoding and Content-Length, the connection must be
	// closed, because a proxy in front may disagree about where the request ends. net/http does not report
	// whether there was a Content-Length, so close after every request with Transfer-Encoding.
	if r.ProtoMajor == 1 && len(r.TransferEncoding) > 0 {
		w.Header().Set("Connection", "close")
	}
	if a.StrictOrigins && !a.checkHostAllowed(w, r, info) {
		return nil
	}
	if r.Method == http.MethodOptions && !a.checkPreflightHost(w, r, info) {
		return nil
	}
	w, responded := a.handleCORS(w, r, info)
	if responded {
		return nil
	}
	if !onInternalPort && a.refuseIfOverloaded(w, r) {
		info.wasShed = true
		return nil
	}
	a.awaitFunctionTable(r)
	identity := a.identifyCaller(r, info)
	toValidate := validate.Request{
		Method:       r.Method,
		Target:       r.RequestURI,
		Header:       r.Header,
		HostFunction: a.functionForHost(r, identity, info),
	}
	requestRoute, refusal := validate.Check(toValidate, a.RequestLimits)
	if a.StrictOrigins && a.refuseUnknownLocalhostName(w, r, info, requestRoute) {
		return nil
	}
	if toValidate.HostFunction == "" && !a.checkHostServesOwnRoutes(w, r, identity, info) {
		return nil
	}
	if toValidate.HostFunction == replica.NoFunction && a.refuseIfHostIsVacant(w, r) {
		return nil
	}
	info.writer.addsStreamFields = requestRoute.Family.IsStream()
	if refusal.Status != 0 {
		Refuse(w, refusal)
		return nil
	}
	info.Route = requestRoute
	if info.ProjectPort != nil {
		info.Route = info.ProjectPort.TranslateRoute(requestRoute)
	}
	if info.Family == route.Worker {
		info.WorkerAuthorization = r.Header["Authorization"]
	}
	info.Caller = a.authenticate(r, identity.caller)
	a.recallLocalProcess(r, info)
	return w
}

// refuseIfOverloaded responds with 429 while the edge is shedding load, and reports whether it did. The
// error's title is the message that SlimFaas for .NET sends.
func (a *API) refuseIfOverloaded(w http.ResponseWriter, r *http.Request) bool {
	path, _, _ := strings.Cut(r.RequestURI, "?")
	retryAfter, shouldReject := a.LoadShedder.RejectIfShedding(path)
	if shouldReject {
		problem.Write(w, problem.Problem{
			Type:       "urn:slimfaas:overloaded",
			Title:      "Service temporarily overloaded. Please retry later.",
			Status:     http.StatusTooManyRequests,
			RetryAfter: retryAfter,
			Detail:     "This edge's CPU usage is above EDGE_RATE_LIMIT_CPU_HIGH. The request was not processed.",
		})
	}
	return shouldReject
}

// functionForHost returns the name of the function that owns the request's host name and path (SlimFaas/Host), or "".
// Host names do not route to functions on the internal port. On a function's port, the host name is ignored.
func (a *API) functionForHost(r *http.Request, identity *callerIdentity, info *RequestInfo) string {
	if info.portConn != nil {
		return info.portConn.Function
	}
	if info.OnInternalPort || identity.isEdgeHost {
		return ""
	}
	host := r.Host
	if info.ProjectPort != nil {
		host = info.ProjectPort.TranslateHost(host)
	}
	name, _ := a.Functions.FunctionNameForHost(host, route.PathOf(r.RequestURI))
	if name != "" && a.StrictOrigins && a.isListedInOwnHosts(name, r.Host) {
		return ""
	}
	return name
}

// An edge receives the function table within milliseconds of starting, but a load balancer without health checks may
// send requests even earlier.
const (
	functionTableWaitTimeout = 5 * time.Second // measured from the start of the edge
	maxFunctionTableWaiters  = 1000
	workersPollInterval      = 10 * time.Millisecond
)

// awaitWorkers continues the wait of awaitFunctionTable for a name that the first table lacks, because the workers may
// be listed a moment later. It reports whether it has waited.
func (a *API) awaitWorkers(r *http.Request) (hasWaited bool) {
	if a.KnowsAllFunctions() {
		return false
	}
	defer a.functionTableWaiters.Add(-1)
	if a.functionTableWaiters.Add(1) > maxFunctionTableWaiters {
		return false
	}
	ctx, cancel := context.WithDeadline(r.Context(), a.startedAt.Add(functionTableWaitTimeout))
	defer cancel()
	for !a.KnowsAllFunctions() && notify.Sleep(ctx, workersPollInterval) {
		hasWaited = true
	}
	return hasWaited
}

// awaitFunctionTable blocks until a starting edge has the function table. Monitoring requests do not wait.
func (a *API) awaitFunctionTable(r *http.Request) {
	if a.FunctionTable.Synced() {
		return
	}
	remaining := functionTableWaitTimeout - time.Since(a.startedAt)
	if remaining <= 0 {
		return
	}
	if isMonitoringRoute(route.Parse(r.RequestURI).Family) {
		return
	}
	defer a.functionTableWaiters.Add(-1)
	if a.functionTableWaiters.Add(1) > maxFunctionTableWaiters {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), remaining)
	defer cancel()
	_ = a.FunctionTable.WaitSynced(ctx) // after a timeout, later steps see that the table is not synced
}
