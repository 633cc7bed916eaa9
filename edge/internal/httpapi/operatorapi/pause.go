package operatorapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const (
	// A response to /pause waits up to pauseVisibleTimeout until this edge's function table shows the change.
	pauseVisibleTimeout      = 2 * time.Second
	pauseVisiblePollInterval = 10 * time.Millisecond

	// The default and the maximum of keepAwakeRequest.TimeoutSeconds.
	defaultKeepAwakeSeconds = 90
	maxKeepAwakeSeconds     = 24 * 60 * 60
)

// refusePaused refuses an operator request that would change the replicas of a paused function.
func (o Routes) refusePaused(w http.ResponseWriter, f *replica.Function) {
	problem.Write(w, problem.Problem{
		Status: http.StatusConflict,
		Type:   problem.TypePaused,
		Title:  "Function paused",
		Detail: f.Name() + " is paused and stays at zero replicas. Run " +
			o.api.Projects.Suggester().Command("resume", f.Name()) + " first.",
	})
}

// servePause serves PUT and DELETE /pause/{function}. Both are idempotent.
func (o Routes) servePause(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	wantsPause := r.Method == http.MethodPut
	if _, exists := o.api.FindFunction(info.Name); !exists && !wantsPause && o.api.FunctionTable.Synced() {
		o.resumeRemovedFunction(w, r, info.Name)
		return
	}
	f, ok := o.api.FindFunctionOrRefuse(w, r, info)
	if !ok {
		return
	}
	if wantsPause && !o.checkPausable(w, r, f) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	state, err := o.Queue.CoordinationState(ctx)
	if err != nil {
		o.writeUnconfirmedChange(w, err)
		return
	}
	// A pause is stored under a key that the scaler provides in the function table (PauseSubject), or under
	// the function's name if there is none. Package override builds and reads the scaling overrides for pausing
	// and for keeping awake.
	pauseKey := cmp.Or(f.Record().GetPauseSubject(), f.Name())
	isPaused := override.ActivePauses(state.GetOverrides())[pauseKey]
	var ops []*wire.Op
	switch {
	case wantsPause && !isPaused:
		ops = append(ops, override.PauseOp(pauseKey))
	case !wantsPause && isPaused:
		ops = append(ops, override.ResumeOp(pauseKey))
	}
	if !o.applyOverrides(ctx, w, ops...) {
		return
	}
	o.Log.Info("operator paused or resumed a function", "fn", f.Name(), "paused", wantsPause)
	ctx, cancel = context.WithTimeout(r.Context(), pauseVisibleTimeout)
	defer cancel()
	for f.Paused() != wantsPause {
		if !notify.Sleep(ctx, pauseVisiblePollInterval) {
			w.WriteHeader(http.StatusAccepted) // stored, but no scaler has applied it yet
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// resumeRemovedFunction ends the pause that a removed function left behind, or responds with 404 if there is none.
// No record says which namespace the function had, so the operator must give the exact key; see override.PauseSubject.
func (o Routes) resumeRemovedFunction(w http.ResponseWriter, r *http.Request, pauseKey string) {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	state, err := o.Queue.CoordinationState(ctx)
	if err != nil {
		o.writeUnconfirmedChange(w, err)
		return
	}
	if !override.ActivePauses(state.GetOverrides())[pauseKey] {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	if o.applyOverrides(ctx, w, override.ResumeOp(pauseKey)) {
		o.Log.Info("operator paused or resumed a function", "fn", pauseKey, "paused", false)
		w.WriteHeader(http.StatusNoContent)
	}
}

// checkPausable asks the leading scaler whether it would honor a pause, and gives it the pause's timeout. If not, it
// writes the error response and returns false.
func (o Routes) checkPausable(w http.ResponseWriter, r *http.Request, f *replica.Function) bool {
	drainTimeoutMs, ok := parseDrainTimeout(w, r)
	if !ok {
		return false
	}
	response, err := o.queryLeadingScaler(r.Context(), &wire.ExplainRequest{
		Function:       f.Name(),
		CheckPause:     true,
		DrainTimeoutMs: drainTimeoutMs,
	})
	refusalReason := response.GetProblem()
	switch {
	case err != nil:
		o.Log.Warn("pause check by the scaler failed", "fn", f.Name(), "err", err)
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The leading scaler did not respond within "+scalerTimeout.String()+", so nothing was changed. Check that a "+
				"scaler is running, then retry.")
		p.Title = "Scaler unavailable"
		problem.Write(w, p)
		return false
	case !response.GetFound():
		httpapi.Refuse(w, validate.NotFound())
		return false
	case refusalReason == "":
		return true
	}
	problem.Write(w, problem.Problem{
		Status: http.StatusConflict,
		Type:   "urn:slimfaas:not-paused",
		Title:  "Function cannot be paused",
		Detail: f.Name() + " cannot be paused: " + refusalReason + ".",
	})
	return false
}

// keepAwakeRequest is the optional body of PUT /keep-awake.
type keepAwakeRequest struct {
	TimeoutSeconds int64 `json:"TimeoutSeconds"`
}

// serveKeepAwake serves /keep-awake. PUT wakes every function and keeps it awake, GET reports the progress,
// and DELETE lets functions sleep again.
func (o Routes) serveKeepAwake(w http.ResponseWriter, r *http.Request) {
	op := override.AllowSleepOp()
	switch r.Method {
	case http.MethodGet:
		o.writeKeepAwakeProgress(w)
		return
	case http.MethodPut:
		request := keepAwakeRequest{TimeoutSeconds: defaultKeepAwakeSeconds}
		decoder := json.NewDecoder(io.LimitReader(r.Body, maxScaleBodyBytes))
		decoder.DisallowUnknownFields()
		err := decoder.Decode(&request)
		if (err != nil && !errors.Is(err, io.EOF)) || decoder.More() || request.TimeoutSeconds < 1 ||
			request.TimeoutSeconds > maxKeepAwakeSeconds {
			httpapi.WriteBadRequest(w,
				"The body must be empty or like {\"TimeoutSeconds\":90}, with a timeout between 1 second and 24 hours.")
			return
		}
		op = override.KeepAwakeOp(time.Duration(request.TimeoutSeconds) * time.Second)
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	if o.applyOverrides(ctx, w, op) {
		o.Log.Info("operator changed the keep-awake override", "awake", r.Method == http.MethodPut)
		w.WriteHeader(http.StatusNoContent)
	}
}

func (o Routes) writeKeepAwakeProgress(w http.ResponseWriter) {
	if !o.api.FunctionTable.Synced() {
		httpapi.RefuseFunctionTableNotSynced(w)
		return
	}
	records := o.api.Functions.FollowerRecords()
	for _, f := range o.api.Functions.All() {
		records = append(records, f.DetailedRecord().For(access.AnyOperator()))
	}
	httpapi.WriteJSON(w, override.ProgressOf(records))
}

// applyOverrides submits operations on scaling overrides (pause, keep-awake) to the queue, in order. If one
// fails, it writes the error response and returns false.
func (o Routes) applyOverrides(ctx context.Context, w http.ResponseWriter, ops ...*wire.Op) bool {
	for _, op := range ops {
		result, err := o.Queue.Do(ctx, op)
		if result.GetCode() == wire.Code_CODE_NOT_FOUND || errors.Is(err, queueclient.ErrNotFoundOnRetry) {
			continue // the override to remove is already gone
		}
		if err == nil && result.GetCode() != wire.Code_CODE_OK {
			err = errors.New(result.GetCode().String() + ": " + result.GetDetail())
		}
		if err != nil {
			o.writeUnconfirmedChange(w, err)
			return false
		}
	}
	return true
}

func (o Routes) writeUnconfirmedChange(w http.ResponseWriter, err error) {
	o.Log.Warn("operator request not stored", "err", err)
	problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
		"The queue did not confirm the change. It is safe to repeat the request."))
}
