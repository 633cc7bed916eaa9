package operatorapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// scaleRequest is the body of PUT /scale, which sets a function's replica count for a limited time.
type scaleRequest struct {
	Replicas   *int64 `json:"Replicas"`
	ForSeconds *int64 `json:"ForSeconds"`
	Force      bool   `json:"Force"` // stop replicas without waiting for their idle check
	// untilCalled comes from the query.
	untilCalled bool
}

// serveScale serves PUT /scale/{function}. It stores the requested replica count in the queue, and responds
// like /explain/{function}.
func (o Routes) serveScale(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	f, ok := o.api.FindFunctionOrRefuse(w, r, info)
	if !ok {
		return
	}
	if f.Paused() {
		o.refusePaused(w, f)
		return
	}
	var request scaleRequest
	replicas, duration, err := request.parse(r, f, o.MaxReplicas, o.api.Projects.Suggester())
	if err != nil {
		httpapi.Refuse(w, validate.Refusal{
			Status: http.StatusBadRequest,
			Type:   "bad-request",
			Title:  "Bad request",
			Detail: err.Error(),
		})
		return
	}
	if record := f.Record(); record.GetNoScaleDownReason() != "" && replicas < record.GetDesiredReplicas() {
		problem.Write(w, problem.Problem{
			Status: http.StatusConflict,
			Type:   "urn:slimfaas:not-scaled-down",
			Title:  "Function cannot be scaled down",
			Detail: f.Name() + " keeps its replicas: " + record.GetNoScaleDownReason() + ".",
		})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	result, err := o.Queue.Do(ctx, &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: f.Name(),
		Replicas: replicas,
		ForMs:    uint64(duration.Milliseconds()),
	}}})
	if err != nil || result.GetCode() != wire.Code_CODE_OK {
		o.Log.Warn("scale not recorded", "fn", f.Name(), "replicas", replicas, "code", result.GetCode().String(), "err", err)
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_UNAVAILABLE,
				"The queue did not confirm the change. It is safe to repeat the request."))
		return
	}
	if !o.applyOverrides(ctx, w, request.marks(f.Name(), duration)...) {
		return
	}
	o.Log.Info("operator scaled a function", "fn", f.Name(), "replicas", replicas, "for", duration,
		"force", request.Force)
	response, err := o.requestExplanation(r.Context(), f.Name())
	if err != nil || !response.GetFound() { // not a failure: the request is stored, and a scaler will apply it
		o.Log.Warn("explain request to the scaler failed", "fn", f.Name(), "err", err)
		httpapi.WriteJSON(w, localFunctionStateOf(f))
		return
	}
	writeRawJSON(w, response.GetJson())
}

// marks returns the operations that store the request's options beside its override.
func (request *scaleRequest) marks(function string, duration time.Duration) (ops []*wire.Op) {
	if request.Force {
		ops = append(ops, override.ForceOp(function, int32(*request.Replicas), duration))
	}
	if request.untilCalled {
		ops = append(ops, override.SleepOp(function, duration))
	} else if *request.Replicas == 0 {
		ops = append(ops, override.UndoSleepOp(function))
	}
	return ops
}

// parse reads and validates the body of PUT /scale. maxReplicas applies if the function sets no
// ReplicaMax.
func (request *scaleRequest) parse(
	r *http.Request, f *replica.Function, maxReplicas int, suggest wire.Suggester,
) (replicas int32, duration time.Duration, err error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxScaleBodyBytes+1))
	if err != nil || len(body) > maxScaleBodyBytes {
		return 0, 0, fmt.Errorf("the body must be a JSON object of at most %d bytes", maxScaleBodyBytes)
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(request); err != nil {
		return 0, 0, fmt.Errorf("the body must be like {\"Replicas\":2,\"ForSeconds\":60}: %w", err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return 0, 0, errors.New("unexpected data after the JSON object")
	}
	if request.Replicas == nil {
		return 0, 0, errors.New("Replicas is missing") //nolint:staticcheck // starts with a JSON field name
	}
	request.untilCalled = r.URL.Query().Has("until")
	if request.untilCalled && (r.URL.Query().Get("until") != "called" || *request.Replicas != 0) {
		return 0, 0, errors.New(`the query parameter until must be "called", and needs "Replicas":0`)
	}
	duration = defaultScaleDuration
	if request.ForSeconds != nil {
		if *request.ForSeconds < 1 || *request.ForSeconds > int64(maxScaleDuration/time.Second) {
			return 0, 0, fmt.Errorf("ForSeconds is %d, but must be from 1 to %d",
				*request.ForSeconds, int64(maxScaleDuration/time.Second))
		}
		duration = time.Duration(*request.ForSeconds) * time.Second
	}
	spec := f.Spec().At(time.Now())
	minReplicas := spec.ReplicasMin
	if spec.Scale != nil && spec.Scale.ReplicaMax != nil {
		maxReplicas = *spec.Scale.ReplicaMax
	}
	if maxReplicas <= 0 {
		maxReplicas = math.MaxInt32
	}
	if *request.Replicas == 0 && minReplicas > 0 {
		return 0, 0, fmt.Errorf("%s must keep at least %d replicas (%s); to replace them, run %s",
			f.Name(), minReplicas, spec.ReplicasMinKey(), suggest.Command("restart", f.Name()))
	}
	if *request.Replicas < int64(max(minReplicas, 0)) || *request.Replicas > int64(maxReplicas) {
		//nolint:staticcheck // starts with a JSON field name
		return 0, 0, fmt.Errorf("Replicas is %d, but must be from %d (ReplicasMin) to %d for %s",
			*request.Replicas, minReplicas, maxReplicas, f.Name())
	}
	return int32(*request.Replicas), duration, nil
}
