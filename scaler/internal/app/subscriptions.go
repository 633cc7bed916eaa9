package app

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// explainWorkers is the number of explain requests handled at once, and also the number that may wait.
	// Further requests are dropped and time out at the sender.
	explainWorkers = 64
	// maxConcurrentQueries limits how many explain requests evaluate a PromQL query at once.
	maxConcurrentQueries = 4
	// explainTimeout is how long an edge waits for the response to an explain request.
	explainTimeout = 2 * time.Second
)

// explainRequest is a request from the bus that is waiting for a worker.
type explainRequest struct {
	request *wire.ExplainRequest
	reply   string
	// deadline is when the sender gives up. Responding later would only delay other requests.
	deadline time.Time
}

// subscribe subscribes to all bus subjects that a scaler handles.
func (a *App) subscribe() (unsubscribe func(), err error) {
	var stops []func()
	unsubscribe = func() {
		for _, stop := range stops {
			stop()
		}
	}
	for subject, handle := range map[string]func(msg []byte, reply string){
		wire.SubjectWake:     a.onWake,
		wire.SubjectLoad:     a.onLoad,
		wire.SubjectDemand:   a.onDemand,
		wire.SubjectFacts:    a.onFacts,
		wire.SubjectJobs:     func([]byte, string) { a.jobs.Changed() },
		wire.SubjectExplain:  a.onExplain,
		wire.SubjectTableAsk: a.onTableAsk,
	} {
		stop, err := a.bus.Subscribe(subject, handle)
		if err != nil {
			unsubscribe()
			return func() {}, err
		}
		stops = append(stops, stop)
	}
	stop, err := a.bus.SubscribeShared(wire.SubjectWake, wire.WakeGroup, a.onAssignedWake)
	if err != nil {
		unsubscribe()
		return func() {}, err
	}
	stops = append(stops, stop)
	return unsubscribe, nil
}

// decodeMessage unmarshals a bus message and reports whether it is valid. Invalid messages are logged.
func (a *App) decodeMessage(subject string, msg []byte, into proto.Message) bool {
	if err := proto.Unmarshal(msg, into); err != nil {
		a.Log.Warn("unreadable message on the bus", "subject", subject, "err", err)
		return false
	}
	return true
}

func (a *App) onWake(msg []byte, _ string) {
	var wake wire.Wake
	if a.decodeMessage(wire.SubjectWake, msg, &wake) {
		a.waker.WakeAsBackup(wake.GetFunctions())
		a.controller.Changed()
	}
}

// onAssignedWake handles a wake that the bus assigned to this scaler alone. onWake also receives it, in
// either order.
func (a *App) onAssignedWake(msg []byte, _ string) {
	var wake wire.Wake
	if a.decodeMessage(wire.SubjectWake, msg, &wake) {
		a.waker.WakeNow(wake.GetFunctions())
	}
}

func (a *App) onLoad(msg []byte, _ string) {
	var report wire.LoadReport
	if a.decodeMessage(wire.SubjectLoad, msg, &report) && a.loads.Apply(time.Now(), &report) {
		a.controller.Changed()
	}
}

func (a *App) onDemand(msg []byte, _ string) {
	var report wire.DemandReport
	if !a.decodeMessage(wire.SubjectDemand, msg, &report) || !a.demand.Apply(time.Now(), &report) {
		return
	}
	// Queued calls wake their function, even on a scaler that does not lead.
	var queued []string
	for _, f := range report.GetFunctions() {
		if f.GetQueued() > 0 {
			queued = append(queued, f.GetFunction())
		}
	}
	if len(queued) > 0 && a.controller.Epoch() > 0 {
		a.waker.WakeNow(queued)
	} else if len(queued) > 0 {
		a.waker.WakeAsBackup(queued)
	}
	a.controller.Changed()
}

// onFacts handles the notice that the queue's sessions, locks or overrides have changed.
func (a *App) onFacts([]byte, string) {
	a.controller.FactsChanged()
	a.electionHint.Send()
	a.pausesChanged.Send()
}

func (a *App) onExplain(msg []byte, reply string) {
	request := &wire.ExplainRequest{}
	if a.controller.Epoch() == 0 || !a.decodeMessage(wire.SubjectExplain, msg, request) {
		return
	}
	select {
	case a.explainRequests <- explainRequest{request: request, reply: reply, deadline: time.Now().Add(explainTimeout)}:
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

// handleExplain responds to one request on the explain subject, which also carries PromQL queries, restarts
// and pause checks.
func (a *App) handleExplain(ctx context.Context, q explainRequest) {
	ctx, cancel := context.WithDeadline(ctx, q.deadline)
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	response := &wire.ExplainResponse{}
	var result any
	var err error
	name, isJob := strings.CutPrefix(q.request.GetFunction(), job.TablePrefix)
	switch query := q.request.GetQuery(); {
	case query != nil:
		select {
		case a.querySlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		var value float64
		value, err = a.triggers.Evaluate(ctx, q.request.GetFunction(), query)
		<-a.querySlots
		result, response.Found = map[string]float64{"value": value}, true
		if err != nil {
			result, response.Problem = nil, err.Error()
		}
	case q.request.GetMetrics():
		result, response.Found = a.triggers.StoreStats(), true
	case isJob:
		result, response.Found = a.jobs.Explain(name, a.Name)
	default:
		if q.request.GetRestart() {
			response.Problem, err = a.controller.Restart(ctx, name)
			response.Restarted = err == nil && response.GetProblem() == ""
		}
		if q.request.GetCheckPause() {
			response.Scaler = a.Name
			response.Problem, err = a.controller.CheckPause(ctx, name)
		}
		if err == nil {
			result, response.Found, err = a.controller.Explain(ctx, name)
		}
		if err != nil {
			return // another scaler leads and will respond, or the bus is down
		}
		if diagnoser, ok := a.Orchestrator.(orchestrator.Diagnoser); ok && !response.Found {
			response.Problem = diagnoser.WhyNoFunction(name)
		}
	}
	if response.Found && result != nil {
		if response.Json, err = json.Marshal(result); err != nil {
			a.Log.Error("cannot encode explanation", "fn", q.request.GetFunction(), "err", err)
			return
		}
	}
	if err := a.bus.Respond(q.reply, response); err != nil {
		a.Log.Debug("explanation not sent", "fn", q.request.GetFunction(), "err", err)
	}
}

// builtinMetrics returns the metrics of a function that triggers can use without scraping.
func (a *App) builtinMetrics(function string) triggers.BuiltinMetrics {
	counts, queued := a.loads.Counts(time.Now(), function), a.demand.Function(function)
	return triggers.BuiltinMetrics{
		Ready: queued.Queued, InFlight: queued.Running + queued.Awaiting, RetryPending: queued.Waiting,
		Calls: counts.Calls.Begun, CallSeconds: counts.Calls.Busy.Seconds(),
		Deliveries: counts.Deliveries.Begun, DeliveriesSeconds: counts.Deliveries.Busy.Seconds(),
	}
}

// publishReplicaHint sends edges a new replica's address ahead of the leader's function table.
func (a *App) publishReplicaHint(function string, f *workload.Function, r *orchestrator.Replica) {
	message := &wire.ReplicaHint{Function: function, Replica: publisher.Replica(f.Spec, r), Scaler: a.Name}
	if err := a.bus.Publish(wire.SubjectReplicaHint, message); err != nil {
		a.Log.Debug("replica hint not sent", "fn", function, "err", err)
	}
}

// queueAdapter exposes the queue client methods that the controller and the election need.
type queueAdapter struct{ client *queueclient.Client }

func (q queueAdapter) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return q.client.Do(ctx, op)
}

func (q queueAdapter) Facts(ctx context.Context) (*wire.FactsResponse, error) {
	return q.client.Facts(ctx)
}

func (q queueAdapter) Demand(ctx context.Context) (*wire.DemandReport, error) {
	return q.client.Demand(ctx)
}

func (q queueAdapter) Heartbeat(ctx context.Context, request *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	return q.client.Heartbeat(ctx, request)
}
