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
	var unsubscribers []func()
	unsubscribe = func() {
		for _, stop := range unsubscribers {
			stop()
		}
	}
	for subject, handle := range map[string]func(msg []byte, reply string){
		wire.SubjectWake:                a.onBroadcastWake,
		wire.SubjectLoad:                a.onEdgeLoadReport,
		wire.SubjectDemand:              a.onQueueDemandReport,
		wire.SubjectCoordinationChanged: a.onQueueStateChanged,
		wire.SubjectJobs:                func([]byte, string) { a.jobs.NotifyQueueChanged() },
		wire.SubjectExplain:             a.onExplain,
	} {
		stop, err := a.bus.Subscribe(subject, handle)
		if err != nil {
			unsubscribe()
			return func() {}, err
		}
		unsubscribers = append(unsubscribers, stop)
	}
	stop, err := a.bus.SubscribeShared(wire.SubjectWake, wire.WakeGroup, a.onAssignedWake)
	if err != nil {
		unsubscribe()
		return func() {}, err
	}
	unsubscribers = append(unsubscribers, stop)
	return unsubscribe, nil
}

// decodeMessage unmarshals a bus message and reports whether it is valid. Invalid messages are logged.
func (a *App) decodeMessage(subject string, msg []byte, message proto.Message) bool {
	if err := proto.Unmarshal(msg, message); err != nil {
		a.Log.Warn("unreadable message on the bus", "subject", subject, "err", err)
		return false
	}
	return true
}

// onBroadcastWake handles the copy of a wake request that every scaler receives. This scaler acts on it only
// if the assigned scaler fails to.
func (a *App) onBroadcastWake(msg []byte, _ string) {
	var wake wire.Wake
	if a.decodeMessage(wire.SubjectWake, msg, &wake) {
		a.waker.WakeAsBackup(wake.GetFunctions())
		a.controller.NotifyDemandChanged()
	}
}

// onAssignedWake handles a wake request that the bus assigned to this scaler alone. onBroadcastWake also
// receives it, in either order.
func (a *App) onAssignedWake(msg []byte, _ string) {
	var wake wire.Wake
	if a.decodeMessage(wire.SubjectWake, msg, &wake) {
		a.waker.WakeNow(wake.GetFunctions())
		a.noteOperatorWake(&wake)
	}
}

func (a *App) onEdgeLoadReport(msg []byte, _ string) {
	var report wire.LoadReport
	if a.decodeMessage(wire.SubjectLoad, msg, &report) && a.edgeLoads.Apply(time.Now(), &report) {
		if report.GetListeners() != nil {
			a.edgePortsChanged.Send()
		}
		a.controller.NotifyDemandChanged()
	}
}

func (a *App) onQueueDemandReport(msg []byte, _ string) {
	var report wire.DemandReport
	if !a.decodeMessage(wire.SubjectDemand, msg, &report) || !a.queueDemand.Apply(time.Now(), &report) {
		return
	}
	// Queued calls wake their function, even on a scaler that does not lead.
	var withQueuedCalls []string
	for _, f := range report.GetFunctions() {
		if f.GetQueued() > 0 {
			withQueuedCalls = append(withQueuedCalls, f.GetFunction())
		}
	}
	if len(withQueuedCalls) > 0 && a.controller.Epoch() > 0 {
		a.waker.WakeNow(withQueuedCalls)
	} else if len(withQueuedCalls) > 0 {
		a.waker.WakeAsBackup(withQueuedCalls)
	}
	a.controller.NotifyDemandChanged()
}

// onQueueStateChanged handles the notice that the queue's sessions, locks or overrides have changed.
func (a *App) onQueueStateChanged([]byte, string) {
	a.controller.NotifyQueueStateChanged()
	a.leaderLockMayBeFree.Send()
	a.pausesChanged.Send()
}

// builtinMetrics returns the metrics of a function that triggers can use without scraping.
func (a *App) builtinMetrics(function string) triggers.BuiltinMetrics {
	counts, asyncCalls := a.edgeLoads.Counts(time.Now(), function), a.queueDemand.ForFunction(function)
	return triggers.BuiltinMetrics{
		QueuedCalls:               asyncCalls.Queued,
		RunningCalls:              asyncCalls.Running + asyncCalls.AwaitingCallback,
		DelayedCalls:              asyncCalls.Delayed - asyncCalls.HeldBack,
		SyncCallsStarted:          counts.SyncCalls.Started,
		SyncCallSeconds:           counts.SyncCalls.BusyTime.Seconds(),
		AsyncAndEventCallsStarted: counts.AsyncAndEventCalls.Started,
		AsyncAndEventCallSeconds:  counts.AsyncAndEventCalls.BusyTime.Seconds(),
	}
}

// publishReplicaHint sends edges a new replica's address, so that they need not wait for the leader's
// function table.
func (a *App) publishReplicaHint(function string, f *workload.Function, r *orchestrator.Replica) {
	message := &wire.ReplicaHint{Function: function, Replica: publisher.BuildReplica(f.Spec, r), Scaler: a.Name}
	if err := a.bus.Publish(wire.SubjectReplicaHint, message); err != nil {
		a.Log.Debug("replica hint not sent", "fn", function, "err", err)
	}
}

// queueAdapter exposes the queue client methods that the controller and the election need.
type queueAdapter struct{ client *queueclient.Client }

func (q queueAdapter) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	return q.client.Do(ctx, op)
}

func (q queueAdapter) CoordinationState(ctx context.Context) (*wire.CoordinationState, error) {
	return q.client.CoordinationState(ctx)
}

func (q queueAdapter) Demand(ctx context.Context) (*wire.DemandReport, error) {
	return q.client.Demand(ctx)
}

func (q queueAdapter) Heartbeat(ctx context.Context, request *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	return q.client.Heartbeat(ctx, request)
}
