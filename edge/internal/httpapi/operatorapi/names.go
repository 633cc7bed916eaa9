package operatorapi

import (
	"encoding/json"
	"net/http"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveReleaseName asks the leading scaler to take a short name from the Compose project that has it.
func (o Routes) serveReleaseName(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	to := r.URL.Query().Get("to")
	if !utf8.ValidString(info.Name) || !utf8.ValidString(to) {
		httpapi.WriteBadRequest(w, "The name and the project must be valid UTF-8.")
		return
	}
	response, err := o.queryLeadingScaler(r.Context(), &wire.ExplainRequest{Function: info.Name, ReleaseTo: &to})
	switch {
	case err != nil:
		o.Log.Warn("release request to the scaler failed", "name", info.Name, "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The leading scaler, the queue or the Docker agent did not respond in time. Repeat the request."))
	case response.GetProblem() != "":
		problem.Write(w, problem.FromCode(wire.Code_CODE_CONFLICT,
			"The name "+info.Name+" was not released: "+response.GetProblem()+"."))
	default:
		result := statusview.NameRelease{Released: response.GetFound()}
		if result.Released {
			_ = json.Unmarshal(response.GetJson(), &result.Project) // the scaler encoded a string
			o.Log.Info("operator released a name", "name", info.Name, "project", result.Project)
		}
		httpapi.WriteJSON(w, result)
	}
}
