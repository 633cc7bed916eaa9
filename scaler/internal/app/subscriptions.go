package app

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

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
