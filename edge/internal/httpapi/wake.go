package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// HandleWake registers /wake-function and /wake-functions. startWake asks for a function to be scaled up from
// zero; it must not block, and must tolerate repeated calls. For a request with ?wait=, respondWhenReady
// writes the response once a replica of info.Function is ready or the wait has expired.
func (a *API) HandleWake(
	startWake func(*replica.Function), respondWhenReady func(
		w http.ResponseWriter, r *http.Request, info *RequestInfo, wait time.Duration,
	),
) {
	a.Handle(route.WakeFunction, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		wait, waitIsValid := parseWait(info.Query)
		f, ok := a.FindFunction(info.Name)
		switch {
		case ok && !waitIsValid:
			writeBadRequest(w, "The wait parameter must be a duration of at most 60s, such as 30s or 500ms.")
		// PausedBy names the paused function, which is f itself or one of its dependencies.
		case ok && f.PausedBy() != "":
			problem.Write(w, PausedProblem(f, info))
		case ok:
			f.NoteWakingCall(info.Caller.Addr)
			startWake(f)
			if wait > 0 {
				info.Function = f
				respondWhenReady(w, r, info, wait)
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case !a.FunctionTableSynced():
			refuseFunctionTableNotSynced(w)
		default:
			Refuse(w, validate.NotFound())
		}
	})
	a.Handle(route.WakeFunctions, func(w http.ResponseWriter, _ *http.Request, _ *RequestInfo) {
		for _, f := range a.Functions.All() {
			// Members of an exclusive group cannot all run, and would displace each other.
			if f.Spec().Group == nil && f.GroupHolder() == "" {
				startWake(f)
			}
		}
		w.WriteHeader(http.StatusNoContent)
	})
}
