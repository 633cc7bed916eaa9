package dashboard_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func replicasInStates(states ...wire.ReplicaState) (all []*wire.Replica) {
	for _, s := range states {
		all = append(all, &wire.Replica{Name: s.String(), Host: "10.0.0.1", Ports: []uint32{1}, State: s})
	}
	return all
}

func newCollector(records ...*wire.FunctionRecord) *dashboard.Collector {
	collector := &dashboard.Collector{
		Viewer:        access.AnyOperator(),
		EdgeName:      "edge-0",
		Functions:     replica.NewSet(loadreport.NewTracker()),
		FunctionTable: loneEdge{},
		Edge:          loneEdge{},
		Roster:        loneEdge{},
		Waker:         loneEdge{},
		Queue:         fakeQueue{},
	}
	for i, r := range records {
		r.Version = &wire.Version{Epoch: 1, Seq: uint64(i + 1)}
		collector.Functions.Apply(r, &function.Specification{TimeoutSecondBeforeSetReplicasMin: 30})
	}
	return collector
}

func TestStatesOfFunctions(t *testing.T) {
	t.Parallel()
	const (
		pending  = wire.ReplicaState_REPLICA_STATE_PENDING
		starting = wire.ReplicaState_REPLICA_STATE_STARTING
		ready    = wire.ReplicaState_REPLICA_STATE_READY
		draining = wire.ReplicaState_REPLICA_STATE_DRAINING
	)
	timedOut := replicasInStates(pending)
	timedOut[0].Detail = "start timed out: not ready for 2m; crash 1, restarting in 1s"
	timedOut[0].Cause = string(function.CauseStartTimeout)
	timedOut[0].CrashCount = 1
	crashing := replicasInStates(pending)
	crashing[0].Detail = "back-off: CrashLoopBackOff"
	crashing[0].Cause = string(function.CauseCrashed)
	crashing[0].CrashCount = 1
	for name, c := range map[string]struct {
		record     *wire.FunctionRecord
		state      dashboard.State
		wantReason string
	}{
		"asleep":                     {&wire.FunctionRecord{Reason: "it sleeps"}, dashboard.Asleep, "it sleeps"},
		"wanted, but no replica yet": {&wire.FunctionRecord{DesiredReplicas: 1, Reason: "called"}, dashboard.Starting, "called"},
		"starting": {&wire.FunctionRecord{
			DesiredReplicas: 1,
			Reason:          "called",
			Replicas:        replicasInStates(starting),
		}, dashboard.Starting, "called"},
		"waiting for a dependency": {&wire.FunctionRecord{
			DesiredReplicas: 1,
			Reason:          "called",
			Awaited:         []string{"db"},
		}, dashboard.Starting,
			"it waits for db"},
		"ready": {&wire.FunctionRecord{
			DesiredReplicas: 2,
			Reason:          "called",
			Replicas:        replicasInStates(starting, ready),
		}, dashboard.Ready, "called"},
		"draining": {&wire.FunctionRecord{Reason: "idle", Replicas: replicasInStates(draining)}, dashboard.Draining, "idle"},
		"start timed out": {&wire.FunctionRecord{DesiredReplicas: 1, Replicas: timedOut}, dashboard.Starting,
			timedOut[0].GetDetail()},
		"crashing": {&wire.FunctionRecord{DesiredReplicas: 1, Reason: "called", Replicas: crashing}, dashboard.Crashing,
			"back-off: CrashLoopBackOff"},
		"invalid annotations": {&wire.FunctionRecord{
			Problems: []string{"<img src=x>"},
			Replicas: replicasInStates(ready),
		}, dashboard.Broken, "<img src=x>"},
		"unschedulable": {&wire.FunctionRecord{DesiredReplicas: 1, Obstacles: []string{"no node has room"}}, dashboard.Starting,
			"no node has room"},
		"one ready and one crashing replica": {&wire.FunctionRecord{
			DesiredReplicas: 10,
			Replicas:        append(replicasInStates(ready), crashing...),
		}, dashboard.Ready, ""},
	} {
		c.record.Name = name
		got := newCollector(c.record).Collect(time.Now()).Functions[0]
		if got.State != c.state || got.Reason != c.wantReason {
			t.Errorf("%s: %s because %q, want %s because %q", name, got.State, got.Reason, c.state, c.wantReason)
		}
	}
}

func TestIdleIsDetectedWithOldAndNewScalers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		record *wire.FunctionRecord
		idle   bool
	}{
		"idle":                     {&wire.FunctionRecord{Reason: "any words", ReasonCode: "Idle"}, true},
		"awake for another reason": {&wire.FunctionRecord{Reason: "called"}, false},
	} {
		c.record.Name = name
		c.record.DesiredReplicas = 1
		c.record.Replicas = replicasInStates(wire.ReplicaState_REPLICA_STATE_READY)
		if got := newCollector(c.record).Collect(time.Now()).Functions[0]; got.IsIdle != c.idle {
			t.Errorf("%s: idle is %v, want %v", name, got.IsIdle, c.idle)
		}
	}
}

func TestCallRatesAndPredictedSleep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector(&wire.FunctionRecord{
			Name:            "f",
			DesiredReplicas: 1,
			ReasonCode:      string(function.CodeIdle),
			Replicas:        replicasInStates(wire.ReplicaState_REPLICA_STATE_READY),
		})
		f, _ := collector.Functions.Get("f")
		collector.Collect(time.Now())
		for i := range 50 {
			end := f.Load().BeginPending()
			f.Calls.Record(counters.Sync, []counters.StatusClass{counters.Successful, counters.ServerError}[i%2],
				time.Millisecond)
			end()
			time.Sleep(100 * time.Millisecond)
			collector.Collect(time.Now())
		}
		got := collector.Collect(time.Now()).Functions[0]
		if got.CallsPerSecond != 10 || got.ErrorsPerSecond != 5 || got.SleepsAtUnixMs != 0 {
			t.Errorf("while it is called: %+v", got)
		}
		var lastSleepsAt int64
		for range 10 {
			time.Sleep(time.Second)
			got = collector.Collect(time.Now()).Functions[0]
			if lastSleepsAt != 0 && got.SleepsAtUnixMs != lastSleepsAt {
				t.Errorf("the time of its sleep moves from %d to %d", lastSleepsAt, got.SleepsAtUnixMs)
			}
			lastSleepsAt = got.SleepsAtUnixMs
		}
		if timeUntilSleep := time.Until(time.UnixMilli(lastSleepsAt)); got.CallsPerSecond != 0 ||
			timeUntilSleep < 18*time.Second || timeUntilSleep > 21*time.Second {
			t.Errorf("10 s later %+v, which sleeps in %v", got, timeUntilSleep)
		}
	})
}

func TestSnapshotIncludesQueueState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector(&wire.FunctionRecord{Name: "f"})
		var leader atomic.Value
		leader.Store("")
		startedAt := time.Now()
		queue := &fakeQueue{}
		collector.Queue = queue
		queue.cluster = func(context.Context) (*wire.ClusterResponse, error) {
			return &wire.ClusterResponse{Leader: leader.Load().(string), Members: []*wire.Member{{}, {}, {}}}, nil
		}
		queue.demand = func(context.Context) (*wire.DemandReport, error) {
			return &wire.DemandReport{
				Functions: []*wire.FunctionDemand{
					{Function: "f", Queued: 2, Waiting: 3, Dead: 7, OldestMs: uint64(time.Since(startedAt).Milliseconds())},
				},
			}, nil
		}
		nextSnapshot := func() dashboard.Snapshot {
			synctest.Sleep(600 * time.Millisecond)
			return collector.Collect(time.Now())
		}
		if s := collector.Collect(time.Now()).System; s.QueuePollIsRecent {
			t.Errorf("before the first answer: %+v", s)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go collector.Poll(ctx)
		if s := nextSnapshot().System; !s.QueuePollIsRecent || s.QueueLeader != "" || s.QueueNodeCount != 3 ||
			s.ScalerLeader != "scaler-0" || s.EdgeCount != 1 {
			t.Errorf("without a leader: %+v", s)
		}
		leader.Store("queue-1")
		for range 3 {
			if snapshot := nextSnapshot(); snapshot.System.QueueLeader != "queue-1" || snapshot.Functions[0].QueuedCalls != 5 ||
				snapshot.Functions[0].DeadLetters != 7 || snapshot.Functions[0].OldestDueAtUnixMs != startedAt.UnixMilli() {
				t.Errorf("with a leader: %+v", snapshot)
			}
		}
	})
}

// fakePeer is another edge that publishes load reports, as package loadreport does.
type fakePeer struct {
	name          string
	sequence      uint64
	finishedCalls uint64
	startedAt     time.Time
	publish       func(*wire.LoadReport)
}

// publishReport publishes the load of function "f", half of whose finished calls have failed. A full report
// covers all functions, and not only those that have changed.
func (p *fakePeer) publishReport(isFullReport bool, inFlight uint32, newlyFinishedCalls uint64) {
	p.sequence++
	p.finishedCalls += newlyFinishedCalls
	m := &wire.LoadReport{
		Edge:        p.name,
		Incarnation: p.name,
		Sequence:    p.sequence,
		Full:        isFullReport,
		Functions: []*wire.FunctionLoad{{
			Function: "f", InFlight: inFlight, HasBeenActive: p.finishedCalls > 0, Ended: p.finishedCalls,
			Failed:   p.finishedCalls / 2,
			ReadAtUs: uint64(time.Since(p.startedAt).Microseconds()),
		}},
	}
	if isFullReport {
		m.Parts = 1
	}
	p.publish(m)
}

func TestLoadIsSummedAcrossEdges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector(&wire.FunctionRecord{
			Name:            "f",
			DesiredReplicas: 1,
			ReasonCode:      string(function.CodeIdle),
			Replicas:        replicasInStates(wire.ReplicaState_REPLICA_STATE_READY),
		})
		peer1 := &fakePeer{name: "one", startedAt: time.Now(), finishedCalls: 1000}
		peer2 := &fakePeer{name: "two", startedAt: time.Now(), finishedCalls: 70}
		edge := &edgeWithPeers{peers: []*fakePeer{peer1, peer2}}
		collector.Edge = edge
		collector.Roster = edge
		ctx, stop := context.WithCancel(t.Context())
		go collector.Poll(ctx)
		synctest.Wait()
		if edge.subscriptions != 1 || edge.loadRequests != 1 {
			t.Fatalf("%d subscriptions and %d load requests, want 1 of each", edge.subscriptions, edge.loadRequests)
		}
		peer1.publishReport(true, 1, 0)
		if f := collector.Collect(time.Now()).Functions[0]; f.InFlight != 1 || f.SleepsAtUnixMs != 0 ||
			f.CallsPerSecond != 0 {
			t.Errorf("with a report from one of two edges: %+v", f)
		}
		for range 5 {
			peer2.publishReport(peer2.sequence == 0, 2, 10)
			peer1.publishReport(false, 1, 4)
			time.Sleep(time.Second)
		}
		if f := collector.Collect(time.Now()).Functions[0]; f.InFlight != 3 || f.CallsPerSecond != 14 ||
			f.ErrorsPerSecond != 7 || f.SleepsAtUnixMs != 0 {
			t.Errorf("with both: %+v", f)
		}
		peer1.publishReport(false, 0, 0)
		time.Sleep(time.Second)
		peer2.publishReport(false, 0, 0)
		idleSince := time.Now()
		time.Sleep(5 * time.Second)
		if f := collector.Collect(time.Now()).Functions[0]; f.InFlight != 0 || f.CallsPerSecond != 0 ||
			f.SleepsAtUnixMs != idleSince.Add(30*time.Second).Round(time.Second).UnixMilli() {
			t.Errorf("after 5 s without calls: %+v, idle since %v", f, idleSince)
		}
		// A function that is absent from a full report has no load on that edge.
		peer2.publishReport(false, 5, 0)
		peer2.sequence++
		peer2.publish(&wire.LoadReport{Edge: "two", Incarnation: "two", Sequence: peer2.sequence, Full: true, Parts: 1})
		if f := collector.Collect(time.Now()).Functions[0]; f.InFlight != 0 {
			t.Errorf("after a full report: %+v", f)
		}
		stop()
		synctest.Wait()
		if edge.subscriptions != 0 {
			t.Error("still subscribed after Poll has returned")
		}
	})
}
