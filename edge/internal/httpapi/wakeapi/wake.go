// Package wakeapi serves /wake-function and /wake-functions.
package wakeapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// Register registers /wake-function and /wake-functions. startWake asks for a function to be scaled up from
// zero; it must not block, and must tolerate repeated calls. For a request with ?wait=, respondWhenReady
// writes the response once a replica of info.Function is ready or the wait has expired.
func Register(
	api *httpapi.API, startWake func(*replica.Function), respondWhenReady func(
		w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, wait time.Duration,
	),
) {
	api.Handle(route.WakeFunction, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		wait, waitIsValid := httpapi.ParseWait(info.Query)
		f, ok := api.FindFunction(info.Name)
		switch {
		case ok && !waitIsValid:
			httpapi.WriteBadRequest(w, "The wait parameter must be a duration of at most 60s, such as 30s or 500ms.")
		// PausedBy names the paused function, which is f itself or one of its dependencies.
		case ok && f.PausedBy() != "":
			problem.Write(w, httpapi.PausedProblem(f, info))
		case ok:
			f.NoteWakingCall(info.Caller.Addr)
			startWake(f)
			if wait > 0 {
				info.Function = f
				respondWhenReady(w, r, info, wait)
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case !api.FunctionTableSynced():
			httpapi.RefuseFunctionTableNotSynced(w)
		default:
			httpapi.Refuse(w, validate.NotFound())
		}
	})
	api.Handle(route.WakeFunctions, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		for _, f := range api.Functions.All() {
			// Members of an exclusive group cannot all run, and would displace each other.
			if f.Spec().Group == nil && f.GroupHolder() == "" {
				startWake(f)
			}
		}
		w.WriteHeader(http.StatusNoContent)
	})
}
