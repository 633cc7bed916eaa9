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
	// maxQuestions are answered at one time, and as many wait. More are dropped, and the asker's timeout tells.
	maxQuestions = 64
	// maxQueries of these questions evaluate a query at one time.
	maxQueries = 4
	// explainTimeout is the time an edge gives a question.
	explainTimeout = 2 * time.Second
)

// question is an ExplainRequest that waits for an explainer.
type question struct {
	request *wire.ExplainRequest
	reply   string
	// until is when the asker gives up. A late answer would only keep those waiting who still listen.
	until time.Time
}

// subscribe hears the bus.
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
	stop, err := a.bus.SubscribeShared(wire.SubjectWake, wire.WakeGroup, a.onWakeFirst)
	if err != nil {
		unsubscribe()
		return func() {}, err
	}
	stops = append(stops, stop)
	return unsubscribe, nil
}

// decode reads a message; one that cannot be read is logged and dropped.
func (a *App) decode(subject string, msg []byte, into proto.Message) bool {
	if err := proto.Unmarshal(msg, into); err != nil {
		a.Log.Warn("unreadable message on the bus", "subject", subject, "err", err)
		return false
	}
	return true
}

func (a *App) onWake(msg []byte, _ string) {
	var wake wire.Wake
	if a.decode(wire.SubjectWake, msg, &wake) {
		a.waker.Heard(wake.GetFunctions())
		a.leader.Changed()
	}
}

// onWakeFirst is onWake for the scaler that the bus has picked. onWake comes as well, before or after.
func (a *App) onWakeFirst(msg []byte, _ string) {
	var wake wire.Wake
	if a.decode(wire.SubjectWake, msg, &wake) {
		a.waker.First(wake.GetFunctions())
	}
}

func (a *App) onLoad(msg []byte, _ string) {
	var report wire.LoadReport
	if a.decode(wire.SubjectLoad, msg, &report) && a.loads.Apply(time.Now(), &report) {
		a.leader.Changed()
	}
}

func (a *App) onDemand(msg []byte, _ string) {
	var report wire.DemandReport
	if !a.decode(wire.SubjectDemand, msg, &report) || !a.demand.Apply(time.Now(), &report) {
		return
	}
	// A queued call is a wake, and waking needs no leader.
	var queued []string
	for _, f := range report.GetFunctions() {
		if f.GetQueued() > 0 {
			queued = append(queued, f.GetFunction())
		}
	}
	if len(queued) > 0 && a.leader.Epoch() > 0 {
		a.waker.First(queued)
	} else if len(queued) > 0 {
		a.waker.Heard(queued)
	}
	a.leader.Changed()
}

func (a *App) onFacts([]byte, string) {
	a.leader.FactsChanged()
	a.hint.Send()
	a.pausesChanged.Send()
}

func (a *App) onExplain(msg []byte, reply string) {
	request := &wire.ExplainRequest{}
	if a.leader.Epoch() == 0 || !a.decode(wire.SubjectExplain, msg, request) {
		return
	}
	select {
	case a.explains <- question{request: request, reply: reply, until: time.Now().Add(explainTimeout)}:
	default:
	}
}

// explain answers questions until ctx ends.
func (a *App) explain(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case q := <-a.explains:
			a.answer(ctx, q)
		}
	}
}

func (a *App) answer(ctx context.Context, q question) {
	ctx, cancel := context.WithDeadline(ctx, q.until)
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	response := &wire.ExplainResponse{}
	var answer any
	var err error
	name, ofJob := strings.CutPrefix(q.request.GetFunction(), job.TablePrefix)
	switch query := q.request.GetQuery(); {
	case query != nil:
		select {
		case a.queries <- struct{}{}:
		case <-ctx.Done():
			return
		}
		var value float64
		value, err = a.triggers.Evaluate(ctx, q.request.GetFunction(), query)
		<-a.queries
		answer, response.Found = map[string]float64{"value": value}, true
		if err != nil {
			answer, response.Problem = nil, err.Error()
		}
	case q.request.GetMetrics():
		answer, response.Found = a.triggers.Kept(), true
	case ofJob:
		answer, response.Found = a.jobs.Explain(name, a.Name)
	default:
		if q.request.GetRestart() {
			response.Problem, err = a.leader.Restart(ctx, name)
			response.Restarted = err == nil && response.GetProblem() == ""
		}
		if q.request.GetCheckPause() {
			response.Scaler = a.Name
			response.Problem, err = a.leader.CheckPause(ctx, name)
		}
		if err == nil {
			answer, response.Found, err = a.leader.Explain(ctx, name)
		}
		if err != nil {
			return // another scaler leads and answers, or the bus is down
		}
		if diagnoser, ok := a.Orchestrator.(orchestrator.Diagnoser); ok && !response.Found {
			response.Problem = diagnoser.WhyNoFunction(name)
		}
	}
	if response.Found && answer != nil {
		if response.Json, err = json.Marshal(answer); err != nil {
			a.Log.Error("an explanation could not be encoded", "fn", q.request.GetFunction(), "err", err)
			return
		}
	}
	if err := a.bus.Respond(q.reply, response); err != nil {
		a.Log.Debug("an explanation was not sent", "fn", q.request.GetFunction(), "err", err)
	}
}

// known is what triggers are told of a function without a scrape.
func (a *App) known(function string) triggers.Known {
	counts, queued := a.loads.Counts(time.Now(), function), a.demand.Function(function)
	return triggers.Known{
		Ready: queued.Queued, InFlight: queued.Running + queued.Awaiting, RetryPending: queued.Waiting,
		Calls: counts.Calls.Begun, CallSeconds: counts.Calls.Busy.Seconds(),
		Deliveries: counts.Deliveries.Begun, DeliveriesSeconds: counts.Deliveries.Busy.Seconds(),
	}
}

// hintReplica tells edges of a replica while no record does.
func (a *App) hintReplica(function string, f *workload.Function, r *orchestrator.Replica) {
	message := &wire.ReplicaHint{Function: function, Replica: publisher.Replica(f.Spec, r), Scaler: a.Name}
	if err := a.bus.Publish(wire.SubjectReplicaHint, message); err != nil {
		a.Log.Debug("a replica hint was not sent", "fn", function, "err", err)
	}
}

// queue narrows the client to what the leader and the election need.
type queue struct{ client *queueclient.Client }

func (q queue) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return q.client.Do(ctx, op)
}

func (q queue) Facts(ctx context.Context) (*wire.FactsResponse, error) { return q.client.Facts(ctx) }

func (q queue) Demand(ctx context.Context) (*wire.DemandReport, error) { return q.client.Demand(ctx) }

func (q queue) Heartbeat(ctx context.Context, request *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	return q.client.Heartbeat(ctx, request)
}
