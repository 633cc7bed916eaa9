package app

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// explainWorkerCount is the number of explain requests handled at once, and also the number that may wait.
	// Further requests are dropped and time out at the sender.
	explainWorkerCount = 64
	// maxConcurrentQueries limits how many explain requests evaluate a PromQL query at once.
	maxConcurrentQueries = 4
	// explainTimeout is how long an edge waits for the response to an explain request.
	explainTimeout = 2 * time.Second
)

// explainRequest is a request from the bus, normally for the reasons behind a function's replica count, that
// is waiting to be handled.
type explainRequest struct {
	request      *wire.ExplainRequest
	replySubject string
	// deadline is when the sender gives up. Responding later would only delay other requests.
	deadline time.Time
}

func (a *App) onExplain(msg []byte, reply string) {
	request := &wire.ExplainRequest{}
	if !a.decodeMessage(wire.SubjectExplain, msg, request) || a.controller.Epoch() == 0 && !request.GetWithStatus() {
		return
	}
	select {
	case a.explainRequests <- explainRequest{
		request: request, replySubject: reply, deadline: time.Now().Add(explainTimeout),
	}:
	default:
	}
}

// runExplainWorker handles explain requests until ctx is done.
func (a *App) runExplainWorker(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case request := <-a.explainRequests:
			a.handleExplain(ctx, request)
		}
	}
}

// handleExplain responds to one request on the bus's explain subject. Besides explanations of functions and
// jobs, that subject carries PromQL queries, requests for the sample store's statistics, restarts, pause
// checks, releases of names and requests for the status.
func (a *App) handleExplain(ctx context.Context, pending explainRequest) {
	ctx, cancel := context.WithDeadline(ctx, pending.deadline)
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	if pending.request.GetWithStatus() {
		a.respondWithStatus(ctx, pending.replySubject)
		return
	}
	response := &wire.ExplainResponse{}
	var result any
	var err error
	name, isJob := strings.CutPrefix(pending.request.GetFunction(), job.FunctionKeyPrefix)
	switch query := pending.request.GetQuery(); {
	case query != nil:
		select {
		case a.querySlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		var value float64
		value, err = a.triggers.Evaluate(ctx, pending.request.GetFunction(), query)
		<-a.querySlots
		result, response.Found = map[string]float64{"value": value}, true
		if err != nil {
			result, response.Problem = nil, err.Error()
		}
	case pending.request.GetMetrics():
		result, response.Found = a.triggers.StoreStats(), true
	case pending.request.ReleaseTo != nil:
		result, err = a.releaseName(ctx, pending.request.GetFunction(), pending.request.GetReleaseTo(), response)
		if err != nil {
			a.Log.Warn("cannot release a name", "name", name, "err", err)
			return
		}
	case isJob:
		result, response.Found = a.jobs.Explain(name, a.Name)
	default:
		result, err = a.explainFunction(ctx, pending.request, response)
		if err != nil {
			return // another scaler leads and will respond, or the bus is down
		}
	}
	if response.Found && result != nil {
		response.Json, err = json.Marshal(result)
		if err != nil {
			a.Log.Error("cannot encode explanation", "fn", pending.request.GetFunction(), "err", err)
			return
		}
	}
	if err := a.bus.Respond(pending.replySubject, response); err != nil {
		a.Log.Debug("explanation not sent", "fn", pending.request.GetFunction(), "err", err)
	}
}

// explainFunction returns the explanation of a function, after the restart or pause check that request may ask for.
func (a *App) explainFunction(
	ctx context.Context, request *wire.ExplainRequest, response *wire.ExplainResponse,
) (result any, err error) {
	name := request.GetFunction()
	if request.GetRestart() || request.GetCheckPause() {
		operation := drain.Pause
		if request.GetRestart() {
			operation = drain.Restart
		}
		if err := a.controller.SetOperatorTimeout(ctx, name, operation, requestedDrainTimeout(request)); err != nil {
			return nil, err
		}
	}
	if request.GetRestart() {
		response.Problem, err = a.controller.Restart(ctx, name)
		response.Restarted = err == nil && response.GetProblem() == ""
	}
	if request.GetCheckPause() {
		response.Scaler = a.Name
		response.Problem, err = a.controller.CheckPause(ctx, name)
	}
	if err == nil {
		result, response.Found, err = a.controller.Explain(ctx, name)
	}
	if err == nil && !response.Found {
		response.Problem = cmp.Or(a.explainMissingFunction(ctx, name), response.GetProblem())
	}
	return result, err
}

// requestedDrainTimeout returns the timeout that an operator has given for a restart or pause, or nil.
func requestedDrainTimeout(request *wire.ExplainRequest) *time.Duration {
	if request.DrainTimeoutMs == nil {
		return nil
	}
	return new(time.Duration(request.GetDrainTimeoutMs()) * time.Millisecond)
}
