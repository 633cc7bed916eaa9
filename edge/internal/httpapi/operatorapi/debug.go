package operatorapi

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveDebug serves /debug/store and /debug/promql/eval, as in SlimFaas for .NET. They show the metrics that
// are scraped from functions for autoscaling. The leading scaler stores these metrics, and serves them
// through the same bus request as /explain.
func (o Routes) serveDebug(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	request := &wire.ExplainRequest{}
	switch what := strings.Trim(strings.ToLower(info.Subpath), "/"); {
	case what == "store" && r.Method == http.MethodGet:
		request.Metrics = true
	case what == "promql/eval" && r.Method == http.MethodPost:
		var body struct {
			Query          string `json:"Query"`
			Deployment     string `json:"Deployment"`
			Source         string `json:"Source"`
			NowUnixSeconds *int64 `json:"NowUnixSeconds"`
		}
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<16)).Decode(&body); err != nil {
			writeDebugError(w, "the body must be JSON such as {\"query\":\"sum(foo)\",\"deployment\":\"shop\"}")
			return
		}
		if strings.TrimSpace(body.Query) == "" {
			writeDebugError(w, "query is required")
			return
		}
		if body.Deployment != "" {
			request.Function = o.api.CanonicalFunctionName(body.Deployment)
		}
		request.Query = &wire.MetricsQuery{Query: body.Query, Source: body.Source, AtUnixSeconds: body.NowUnixSeconds}
	default:
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	response, err := o.queryLeadingScaler(r.Context(), request)
	switch {
	case err != nil || !response.GetFound():
		o.Log.Warn("metrics request to the scaler failed", "err", err)
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The leading scaler, which holds the metrics, did not respond within "+scalerTimeout.String()+". Check that a "+
				"scaler is running, then retry.")
		p.Title = "Scaler unavailable"
		problem.Write(w, p)
	case response.GetProblem() != "":
		writeDebugError(w, response.GetProblem())
	default:
		writeRawJSON(w, response.GetJson())
	}
}

// writeDebugError responds with 400 in the error format of SlimFaas for .NET.
func writeDebugError(w http.ResponseWriter, reason string) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusBadRequest)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": reason}) // fails only if the caller is gone
}
