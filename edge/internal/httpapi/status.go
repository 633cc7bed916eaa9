package httpapi

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// functionStatus is the object of /status-function; the order of its properties is part of the contract.
type functionStatus struct {
	NumberReady     int    `json:"NumberReady"`
	NumberRequested int    `json:"NumberRequested"`
	PodType         string `json:"PodType"`
	Visibility      string `json:"Visibility"`
	Name            string `json:"Name"`
}

func statusOf(f *replica.Function) functionStatus {
	rec := f.Record()
	s := functionStatus{
		NumberRequested: int(rec.GetWanted()), PodType: rec.GetKind(),
		Visibility: f.Spec().DefaultVisibility.String(), Name: f.Name(),
	}
	if s.PodType == "" {
		s.PodType = "Deployment"
	}
	for _, r := range rec.GetReplicas() {
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY {
			s.NumberReady++
		}
	}
	return s
}

// knowsLoad says whether the caller may see how many replicas a function has, and why.
func (in *Request) knowsLoad(f *replica.Function) bool {
	return f.Spec().DefaultVisibility == function.Public || in.Caller.Operator || in.internalTo(f)
}

// statusFor returns the status of a function as shown to the caller. For a private function, an
// anonymous caller sees 1 replica (awake) or 0, not the real count. This much must be shown: pages
// with upstream's planet-saver library wake every listed function and wait until each has a
// replica.
func (in *Request) statusFor(f *replica.Function) functionStatus {
	s := statusOf(f)
	if !in.knowsLoad(f) {
		s.NumberReady, s.NumberRequested = min(s.NumberReady, 1), min(s.NumberRequested, 1)
	}
	return s
}

func (a *API) statusFunction(w http.ResponseWriter, _ *http.Request, in *Request) {
	f, ok := a.Find(in.Name)
	switch {
	case ok:
		WriteJSON(w, in.statusFor(f))
	case !a.Synced():
		noTable(w)
	default:
		Refuse(w, validate.NotFound())
	}
}

func (a *API) statusFunctions(w http.ResponseWriter, _ *http.Request, in *Request) {
	// Nobody can wake a function whose workers have all left, and pages wait until every listed function is ready.
	all := slices.DeleteFunc(a.Functions.All(), func(f *replica.Function) bool {
		return f.OfWorkers() && len(f.Replicas()) == 0
	})
	list := make([]functionStatus, len(all)) // an empty list is [], never null
	for i, f := range all {
		list[i] = in.statusFor(f)
	}
	WriteJSON(w, list)
}

// WriteJSON answers 200 with v, in the casing of its Go names, as the original does.
func WriteJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	body, err := json.Marshal(v)
	if err != nil { // an encoding error is our bug; report the error instead of half a body
		http.Error(w, "encoding the answer: "+err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(body) // the caller is gone when this fails
}
