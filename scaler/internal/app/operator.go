package app

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// operation is one kind of operator request. All kinds arrive as a wire.ExplainRequest.
type operation struct {
	name    string
	matches func(*wire.ExplainRequest) bool
	// handle returns the response, whose Problem reports a refusal. After an error nothing is sent, because another
	// scaler may lead by now and respond.
	handle        func(*App, context.Context, *wire.ExplainRequest) (*wire.ExplainResponse, error)
	runsOnStandby bool
}

// operations lists the operator requests. The first match applies, and the last entry matches everything.
var operations = []operation{
	{name: "status", matches: (*wire.ExplainRequest).GetWithStatus, handle: (*App).handleStatus, runsOnStandby: true},
	{name: "query", matches: isQuery, handle: (*App).handleQuery},
	{name: "list metrics", matches: (*wire.ExplainRequest).GetMetrics, handle: (*App).handleListMetrics},
	{name: "release name", matches: isRelease, handle: (*App).handleReleaseName},
	{name: "explain job", matches: namesJob, handle: (*App).handleExplainJob},
	{name: "restart", matches: (*wire.ExplainRequest).GetRestart, handle: (*App).handleRestart},
	{name: "check pause", matches: (*wire.ExplainRequest).GetCheckPause, handle: (*App).handleCheckPause},
	{name: "explain", matches: func(*wire.ExplainRequest) bool { return true }, handle: (*App).handleExplainFunction},
}

func isQuery(r *wire.ExplainRequest) bool   { return r.GetQuery() != nil }
func isRelease(r *wire.ExplainRequest) bool { return r.ReleaseTo != nil }

func namesJob(r *wire.ExplainRequest) bool {
	return strings.HasPrefix(r.GetFunction(), job.FunctionKeyPrefix)
}

func operationOf(r *wire.ExplainRequest) operation {
	return operations[slices.IndexFunc(operations, func(op operation) bool { return op.matches(r) })]
}

// withResult returns response, with result as its JSON if the subject of the request was found.
func (a *App) withResult(response *wire.ExplainResponse, result any) (*wire.ExplainResponse, error) {
	if !response.GetFound() {
		return response, nil
	}
	text, err := json.Marshal(result)
	if err != nil {
		a.Log.Error("cannot encode explanation", "err", err)
		return nil, fmt.Errorf("encoding the result: %w", err)
	}
	response.Json = text
	return response, nil
}

// withExplanation returns response with the explanation of a function, or with the reason why there is none.
func (a *App) withExplanation(
	ctx context.Context, name string, response *wire.ExplainResponse,
) (*wire.ExplainResponse, error) {
	explanation, found, err := a.controller.Explain(ctx, name)
	if err != nil {
		return nil, err
	}
	response.Found = found
	if !found {
		response.Problem = cmp.Or(a.explainMissingFunction(ctx, name), response.GetProblem())
	}
	return a.withResult(response, explanation)
}

func (a *App) handleQuery(ctx context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	select {
	case a.querySlots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	value, err := a.triggers.Evaluate(ctx, r.GetFunction(), r.GetQuery())
	<-a.querySlots
	if err != nil {
		return &wire.ExplainResponse{Found: true, Problem: err.Error()}, nil
	}
	return a.withResult(&wire.ExplainResponse{Found: true}, map[string]float64{"value": value})
}

func (a *App) handleListMetrics(context.Context, *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	return a.withResult(&wire.ExplainResponse{Found: true}, a.triggers.StoreStats())
}

func (a *App) handleReleaseName(ctx context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	response := &wire.ExplainResponse{}
	project, err := a.releaseName(ctx, r.GetFunction(), r.GetReleaseTo(), response)
	if err != nil {
		a.Log.Warn("cannot release a name", "name", r.GetFunction(), "err", err)
		return nil, err
	}
	return a.withResult(response, project)
}

func (a *App) handleExplainJob(_ context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	explanation, found := a.jobs.Explain(strings.TrimPrefix(r.GetFunction(), job.FunctionKeyPrefix), a.Name)
	return a.withResult(&wire.ExplainResponse{Found: found}, explanation)
}

func (a *App) handleRestart(ctx context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	name := r.GetFunction()
	if err := a.controller.SetOperatorTimeout(ctx, name, drain.Restart, requestedDrainTimeout(r)); err != nil {
		return nil, err
	}
	refusal, err := a.controller.Restart(ctx, name)
	if err != nil {
		return nil, err
	}
	return a.withExplanation(ctx, name, &wire.ExplainResponse{Problem: refusal, Restarted: refusal == ""})
}

func (a *App) handleCheckPause(ctx context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	name := r.GetFunction()
	if err := a.controller.SetOperatorTimeout(ctx, name, drain.Pause, requestedDrainTimeout(r)); err != nil {
		return nil, err
	}
	refusal, err := a.controller.CheckPause(ctx, name)
	if err != nil {
		return nil, err
	}
	return a.withExplanation(ctx, name, &wire.ExplainResponse{Problem: refusal, Scaler: a.Name})
}

func (a *App) handleExplainFunction(ctx context.Context, r *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	return a.withExplanation(ctx, r.GetFunction(), &wire.ExplainResponse{})
}

// requestedDrainTimeout returns the timeout that an operator has given for a restart or pause, or nil.
func requestedDrainTimeout(request *wire.ExplainRequest) *time.Duration {
	if request.DrainTimeoutMs == nil {
		return nil
	}
	return new(time.Duration(request.GetDrainTimeoutMs()) * time.Millisecond)
}
