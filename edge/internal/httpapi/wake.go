package httpapi

import (
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// HandleWake registers /wake-function and /wake-functions. wake must not block, and coalesces repeated calls.
// For a request with ?wait=, await writes the response once a replica of in.Function is ready or the wait has
// expired.
func (a *API) HandleWake(
	wake func(*replica.Function), await func(w http.ResponseWriter, r *http.Request, in *Request, wait time.Duration),
) {
	a.Handle(route.WakeFunction, func(w http.ResponseWriter, r *http.Request, in *Request) {
		wait, validWait := parseWait(in.Query)
		f, ok := a.Find(in.Name)
		switch {
		case ok && !validWait:
			badRequest(w, "wait is a duration of at most 60s, such as 30s or 500ms.")
		case ok && f.PausedBy() != "":
			problem.Write(w, PausedProblem(f, in))
		case ok:
			wake(f)
			if wait > 0 {
				in.Function = f
				await(w, r, in, wait)
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case !a.Synced():
			refuseNotSynced(w)
		default:
			Refuse(w, validate.NotFound())
		}
	})
	a.Handle(route.WakeFunctions, func(w http.ResponseWriter, _ *http.Request, _ *Request) {
		for _, f := range a.Functions.All() {
			wake(f)
		}
		w.WriteHeader(http.StatusNoContent)
	})
}
