package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"

	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// debug answers upstream's questions about the metrics that triggers read. The leading scaler has
// these metrics.
func (a *API) debug(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	request := &wire.ExplainRequest{}
	switch what := strings.Trim(strings.ToLower(in.Rest), "/"); {
	case what == "store" && r.Method == http.MethodGet:
		request.Metrics = true
	case what == "promql/eval" && r.Method == http.MethodPost:
		var asked struct {
			Query          string `json:"Query"`
			Deployment     string `json:"Deployment"`
			Source         string `json:"Source"`
			NowUnixSeconds *int64 `json:"NowUnixSeconds"`
		}
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<16)).Decode(&asked); err != nil {
			noValue(w, "the body is no JSON such as {\"query\":\"sum(foo)\",\"deployment\":\"shop\"}")
			return
		}
		if strings.TrimSpace(asked.Query) == "" {
			noValue(w, "query is required")
			return
		}
		if asked.Deployment != "" {
			request.Function = a.fullName(asked.Deployment)
		}
		request.Query = &wire.MetricsQuery{Query: asked.Query, Source: asked.Source, AtUnixSeconds: asked.NowUnixSeconds}
	default:
		Refuse(w, validate.NotFound())
		return
	}
	answer, err := o.askScaler(r.Context(), request)
	switch {
	case err != nil || !answer.GetFound():
		o.Log.Warn("no answer about metrics from a scaler", "err", err)
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "No scaler that leads answered within "+explainWithin.String()+". It has the metrics, so ask again when one leads.")
		p.Title = "No scaler leads"
		problem.Write(w, p)
	case answer.GetProblem() != "":
		noValue(w, answer.GetProblem())
	default:
		rawJSON(w, answer.GetJson())
	}
}

// noValue writes an error in upstream's format.
func noValue(w http.ResponseWriter, reason string) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusBadRequest)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": reason}) // the caller is gone when this fails
}
