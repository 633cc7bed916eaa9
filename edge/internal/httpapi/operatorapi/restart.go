package operatorapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveRestart serves /restart/{function}. It asks the leading scaler to start replacing all replicas of the
// function, and returns the same JSON as /explain/{function}. That JSON has the field Restarting until all
// replicas have been replaced.
func (o Routes) serveRestart(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	f, ok := o.api.FindFunctionOrRefuse(w, r, info)
	if !ok {
		return
	}
	drainTimeoutMs, ok := parseDrainTimeout(w, r)
	if !ok {
		return
	}
	if f.Paused() {
		o.refusePaused(w, f)
		return
	}
	// ExplainRequest is the scaler's general request about a function; Restart makes it start a restart
	// first.
	response, err := o.queryLeadingScaler(r.Context(), &wire.ExplainRequest{
		Function:       f.Name(),
		Restart:        true,
		DrainTimeoutMs: drainTimeoutMs,
	})
	switch {
	case err != nil:
		o.Log.Warn("restart request to the scaler failed", "fn", f.Name(), "err", err)
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The leading scaler did not respond within "+scalerTimeout.String()+". Check GET /explain/"+f.Name()+" to "+
				"see whether the restart has begun, and retry if it has not.")
		p.Title = "Scaler unavailable"
		problem.Write(w, p)
	case !response.GetFound():
		httpapi.Refuse(w, validate.NotFound())
	case response.GetProblem() != "":
		problem.Write(w, problem.Problem{
			Status: http.StatusConflict,
			Type:   "urn:slimfaas:not-restarted",
			Title:  "Function cannot be restarted",
			Detail: f.Name() + " was not restarted: " + response.GetProblem() + ".",
		})
	default:
		o.Log.Info("operator restarted a function", "fn", f.Name())
		writeRawJSON(w, response.GetJson())
	}
}
