package httpapi

import (
	"net/http"

	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// restart answers /restart/{function}. The leading scaler begins to replace all replicas of the
// function, and answers as for /explain. The explanation says Restarting until all replicas are
// new.
func (a *API) restart(o Operator, w http.ResponseWriter, r *http.Request, in *Request) {
	f, ok := a.find(w, in)
	if !ok {
		return
	}
	if f.Paused() {
		refusePaused(w, f)
		return
	}
	answer, err := o.askScaler(r.Context(), &wire.ExplainRequest{Function: f.Name(), Restart: true})
	switch {
	case err != nil:
		o.Log.Warn("no answer about a restart from a scaler", "fn", f.Name(), "err", err)
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"No scaler that leads answered within "+explainWithin.String()+". GET /explain/"+f.Name()+" says whether a restart has begun; if it has not, ask again.")
		p.Title = "No scaler leads"
		problem.Write(w, p)
	case !answer.GetFound():
		Refuse(w, validate.NotFound())
	case answer.GetProblem() != "":
		problem.Write(w, problem.Problem{
			Status: http.StatusConflict, Type: "urn:slimfaas:not-restarted", Title: "The function cannot be restarted",
			Detail: "Nothing was done with the replicas of " + f.Name() + ": " + answer.GetProblem() + ".",
		})
	case !answer.GetRestarted():
		NotImplemented(w, "The scaler that leads is of an older release, and cannot restart functions. Update it first.")
	default:
		o.Log.Info("an operator restarts a function", "fn", f.Name())
		rawJSON(w, answer.GetJson())
	}
}
