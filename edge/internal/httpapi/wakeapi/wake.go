// Package wakeapi serves /wake-function and /wake-functions.
package wakeapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Waker starts functions. *wake.Waker implements it.
type Waker interface {
	// Wake asks for a function to be scaled up from zero. It must not block, and must tolerate repeated calls.
	Wake(*replica.Function)
}

// Calls is the part of *synccall.Handler that serves requests with ?wait=.
type Calls interface {
	// ServeAwaitReady writes the response once a replica of info.Function is ready or the wait has expired.
	ServeAwaitReady(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, wait time.Duration)
}

// Register registers /wake-function and /wake-functions.
func Register(api *httpapi.API, waker Waker, calls Calls) {
	api.Handle(route.WakeFunction, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		wait, waitIsValid := httpapi.ParseWait(info.Query)
		f, ok := api.FindFunction(info.Name)
		if ok && waitIsValid && f.PausedBy() == "" && info.Caller.May(access.Operate) {
			// Only an operator's wake ends a manual stop, because front ends wake functions on every page load.
			f.NoteOperatorWake(time.Now())
		}
		switch {
		case ok && !waitIsValid:
			httpapi.WriteBadRequest(w, "The wait parameter must be a duration of at most 60s, such as 30s or 500ms.")
		case ok && f.PausedBy() != "":
			problem.Write(w, httpapi.PausedProblem(f, info))
		case ok && f.StoppedBy(time.Now()) != "":
			problem.Write(w, httpapi.StoppedProblem(f, info))
		case ok:
			f.NoteCall(describeWakeRequest(r, info))
			waker.Wake(f)
			if wait > 0 {
				info.Function = f
				calls.ServeAwaitReady(w, r, info, wait)
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case !api.FunctionTable.Synced():
			httpapi.RefuseFunctionTableNotSynced(w)
		default:
			httpapi.Refuse(w, validate.NotFound())
		}
	})
	api.Handle(route.WakeFunctions, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		for _, f := range api.Functions.All() {
			// Members of an exclusive group cannot all run, and would displace each other.
			if f.Spec().Group == nil && f.GroupHolder() == "" {
				f.NoteCall(describeWakeRequest(r, info))
				waker.Wake(f)
			}
		}
		w.WriteHeader(http.StatusNoContent)
	})
}

// describeWakeRequest returns a wake request as `slimfaas explain` reports it. It has no path, because the function
// receives none.
func describeWakeRequest(r *http.Request, info *httpapi.RequestInfo) replica.Call {
	call := replica.Call{Kind: function.ActivityWakeRequest, At: info.ReceivedAt, Client: info.Caller.Addr, Request: r}
	if info.Caller.May(access.Operate) {
		call.Kind = function.ActivityOperator
	}
	return call
}
