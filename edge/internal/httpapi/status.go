package httpapi

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// functionStatus is the response of /status-function. Clients rely on the order of its fields.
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

// maySeeReplicaCount reports whether the caller may see how many replicas a function has, and why.
func (in *Request) maySeeReplicaCount(f *replica.Function) bool {
	return f.Spec().DefaultVisibility == function.Public || in.Caller.Operator || in.isInternalTo(f)
}

// statusFor returns the status of a function as the caller may see it. For a private function, an external
// caller sees 1 replica (awake) or 0 instead of the real count. That much must be shown, because pages that
// use the planet-saver library of SlimFaas for .NET wake every listed function and wait until each has a
// replica.
func (in *Request) statusFor(f *replica.Function) functionStatus {
	s := statusOf(f)
	if !in.maySeeReplicaCount(f) {
		s.NumberReady, s.NumberRequested = min(s.NumberReady, 1), min(s.NumberRequested, 1)
	}
	return s
}

func (a *API) serveFunctionStatus(w http.ResponseWriter, _ *http.Request, in *Request) {
	f, ok := a.Find(in.Name)
	switch {
	case ok:
		WriteJSON(w, in.statusFor(f))
	case !a.Synced():
		refuseNotSynced(w)
	default:
		Refuse(w, validate.NotFound())
	}
}

func (a *API) serveFunctionList(w http.ResponseWriter, _ *http.Request, in *Request) {
	// Omit functions whose workers have all disconnected: they cannot be woken, and pages wait until every
	// listed function is ready.
	all := slices.DeleteFunc(a.Functions.All(), func(f *replica.Function) bool {
		return f.HasWorkers() && len(f.Replicas()) == 0
	})
	list := make([]functionStatus, len(all)) // an empty list is [], never null
	for i, f := range all {
		list[i] = in.statusFor(f)
	}
	WriteJSON(w, list)
}

// WriteJSON responds with 200 and v encoded as JSON. Field names are in PascalCase, as in SlimFaas for .NET.
func WriteJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	body, err := json.Marshal(v)
	if err != nil { // an encoding error is our bug; report the error instead of half a body
		http.Error(w, "encoding the answer: "+err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(body) // fails only if the caller is gone
}
