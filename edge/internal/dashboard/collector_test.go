package dashboard_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func replicas(states ...wire.ReplicaState) (all []*wire.Replica) {
	for _, s := range states {
		all = append(all, &wire.Replica{Name: s.String(), Host: "10.0.0.1", Ports: []uint32{1}, State: s})
	}
	return all
}

func newCollector(records ...*wire.FunctionRecord) *dashboard.Collector {
	l := &dashboard.Collector{
		Edge: "edge-0", Functions: replica.NewSet(load.NewTracker()), Synced: func() bool { return true },
		OtherEdges:     func() []string { return nil },
		SubscribeLoads: func(func(*wire.LoadReport)) func() { return func() {} }, RequestLoads: func() {},
		TypicalStart: func(*replica.Function) time.Duration { return 0 },
		Digest:       func() *wire.TableDigest { return &wire.TableDigest{Leader: "scaler-0"} },
		Demand:       func(context.Context) (*wire.DemandReport, error) { return nil, errors.New("nobody leads") },
		Cluster:      func(context.Context) (*wire.ClusterResponse, error) { return nil, errors.New("away") },
	}
	for i, r := range records {
		r.Version = &wire.Version{Epoch: 1, Seq: uint64(i + 1)}
		l.Functions.Apply(r, &function.Specification{TimeoutSecondBeforeSetReplicasMin: 30})
	}
	return l
}

func TestStatesOfFunctions(t *testing.T) {
	t.Parallel()
	const (
		pending, starting, ready = wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING, wire.ReplicaState_REPLICA_STATE_READY
		draining                 = wire.ReplicaState_REPLICA_STATE_DRAINING
	)
	crashing := replicas(pending)
	crashing[0].Detail = "back-off: CrashLoopBackOff"
	for name, c := range map[string]struct {
		record *wire.FunctionRecord
		state  dashboard.State
		why    string
	}{
		"asleep": {&wire.FunctionRecord{Reason: "it sleeps"}, dashboard.Asleep, "it sleeps"},
		"raised": {&wire.FunctionRecord{Wanted: 1, Reason: "called"}, dashboard.Starting, "called"},
		"starting": {&wire.FunctionRecord{
			Wanted: 1, Reason: "called", Replicas: replicas(starting),
		}, dashboard.Starting, "called"},
		"waiting": {&wire.FunctionRecord{Wanted: 1, Reason: "called", Awaited: []string{"db"}}, dashboard.Starting,
			"it waits for db"},
		"ready": {&wire.FunctionRecord{
			Wanted: 2, Reason: "called", Replicas: replicas(starting, ready),
		}, dashboard.Ready, "called"},
		"draining": {&wire.FunctionRecord{Reason: "idle", Replicas: replicas(draining)}, dashboard.Draining, "idle"},
		"crashing": {&wire.FunctionRecord{Wanted: 1, Reason: "called", Replicas: crashing}, dashboard.Crashing,
			"back-off: CrashLoopBackOff"},
		"misspelt": {&wire.FunctionRecord{
			Problems: []string{"<img src=x>"}, Replicas: replicas(ready),
		}, dashboard.Broken, "<img src=x>"},
		"unplaced": {&wire.FunctionRecord{Wanted: 1, Obstacles: []string{"no node has room"}}, dashboard.Starting,
			"no node has room"},
		"one of 10": {&wire.FunctionRecord{Wanted: 10, Replicas: append(replicas(ready), crashing...)}, dashboard.Ready, ""},
	} {
		c.record.Name = name
		got := newCollector(c.record).Collect(time.Now()).Functions[0]
		if got.State != c.state || got.Reason != c.why {
			t.Errorf("%s: %s because %q, want %s because %q", name, got.State, got.Reason, c.state, c.why)
		}
	}
}

func TestIdleIsDetectedWithOldAndNewScalers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		record *wire.FunctionRecord
		idle   bool
	}{
		"field":          {&wire.FunctionRecord{Reason: "any words", Idle: true}, true},
		"older scaler":   {&wire.FunctionRecord{Reason: "it was active within its idle time"}, true},
		"another reason": {&wire.FunctionRecord{Reason: "called"}, false},
	} {
		c.record.Name, c.record.Wanted, c.record.Replicas = name, 1, replicas(wire.ReplicaState_REPLICA_STATE_READY)
		if got := newCollector(c.record).Collect(time.Now()).Functions[0]; got.Idle != c.idle {
			t.Errorf("%s: idle is %v, want %v", name, got.Idle, c.idle)
		}
	}
}

func TestCallRatesAndPredictedSleep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCollector(&wire.FunctionRecord{
			Name: "f", Wanted: 1, Idle: true, Replicas: replicas(wire.ReplicaState_REPLICA_STATE_READY),
		})
		f, _ := l.Functions.Get("f")
		l.Collect(time.Now())
		for i := range 50 {
			end := f.Load().BeginPending()
			f.Calls.Count(counters.Sync, []counters.Class{counters.Successful, counters.ServerError}[i%2], time.Millisecond)
			end()
			time.Sleep(100 * time.Millisecond)
			l.Collect(time.Now())
		}
		got := l.Collect(time.Now()).Functions[0]
		if got.Calls != 10 || got.Errors != 5 || got.SleepsAt != 0 {
			t.Errorf("while it is called: %+v", got)
		}
		var next int64
		for range 10 {
			time.Sleep(time.Second)
			got = l.Collect(time.Now()).Functions[0]
			if next != 0 && got.SleepsAt != next {
				t.Errorf("the time of its sleep moves from %d to %d", next, got.SleepsAt)
			}
			next = got.SleepsAt
		}
		if left := time.Until(time.UnixMilli(next)); got.Calls != 0 || left < 18*time.Second || left > 21*time.Second {
			t.Errorf("10 s later %+v, which sleeps in %v", got, left)
		}
	})
}

func TestSnapshotIncludesQueueState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCollector(&wire.FunctionRecord{Name: "f"})
		var leader atomic.Value
		leader.Store("")
		began := time.Now()
		l.Cluster = func(context.Context) (*wire.ClusterResponse, error) {
			return &wire.ClusterResponse{Leader: leader.Load().(string), Members: []*wire.Member{{}, {}, {}}}, nil
		}
		l.Demand = func(context.Context) (*wire.DemandReport, error) {
			return &wire.DemandReport{
				Functions: []*wire.FunctionDemand{
					{Function: "f", Queued: 2, Waiting: 3, Dead: 7, OldestMs: uint64(time.Since(began).Milliseconds())},
				},
			}, nil
		}
		nextSnapshot := func() dashboard.Snapshot {
			time.Sleep(600 * time.Millisecond)
			synctest.Wait()
			return l.Collect(time.Now())
		}
		if s := l.Collect(time.Now()).System; s.QueuePolled {
			t.Errorf("before the first answer: %+v", s)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go l.Poll(ctx)
		if s := nextSnapshot().System; !s.QueuePolled || s.QueueLeader != "" || s.QueueNodes != 3 ||
			s.ScalerLeader != "scaler-0" || s.Edges != 1 {
			t.Errorf("without a leader: %+v", s)
		}
		leader.Store("queue-1")
		for range 3 {
			if p := nextSnapshot(); p.System.QueueLeader != "queue-1" || p.Functions[0].Queued != 5 ||
				p.Functions[0].DeadLetters != 7 || p.Functions[0].OldestDueAt != began.UnixMilli() {
				t.Errorf("with a leader: %+v", p)
			}
		}
	})
}

// fakePeer is another edge that publishes load reports, as package load does.
type fakePeer struct {
	name     string
	sequence uint64
	ended    uint64
	began    time.Time
	publish  func(*wire.LoadReport)
}

func (p *fakePeer) report(full bool, open uint32, ended uint64) {
	p.sequence++
	p.ended += ended
	m := &wire.LoadReport{Edge: p.name, Incarnation: p.name, Sequence: p.sequence, Full: full,
		Functions: []*wire.FunctionLoad{{
			Function: "f", InFlight: open, ActiveBefore: p.ended > 0, Ended: p.ended, Failed: p.ended / 2,
			ReadAtUs: uint64(time.Since(p.began).Microseconds()),
		}}}
	if full {
		m.Parts = 1
	}
	p.publish(m)
}

func TestLoadIsSummedAcrossEdges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCollector(&wire.FunctionRecord{
			Name: "f", Wanted: 1, Idle: true, Replicas: replicas(wire.ReplicaState_REPLICA_STATE_READY),
		})
		one, two := &fakePeer{name: "one", began: time.Now(), ended: 1000}, &fakePeer{
			name: "two", began: time.Now(), ended: 70,
		}
		subscriptions, loadRequests := 0, 0
		l.OtherEdges = func() []string { return []string{"one", "two"} }
		l.SubscribeLoads = func(handle func(*wire.LoadReport)) func() {
			subscriptions++
			one.publish, two.publish = handle, handle
			return func() { subscriptions-- }
		}
		l.RequestLoads = func() { loadRequests++ }
		ctx, stop := context.WithCancel(t.Context())
		go l.Poll(ctx)
		synctest.Wait()
		if subscriptions != 1 || loadRequests != 1 {
			t.Fatalf("%d subscriptions and %d load requests, want 1 of each", subscriptions, loadRequests)
		}
		one.report(true, 1, 0)
		if f := l.Collect(time.Now()).Functions[0]; f.InFlight != 1 || f.SleepsAt != 0 || f.Calls != 0 {
			t.Errorf("with a report from one of two edges: %+v", f)
		}
		for range 5 {
			two.report(two.sequence == 0, 2, 10)
			one.report(false, 1, 4)
			time.Sleep(time.Second)
		}
		if f := l.Collect(time.Now()).Functions[0]; f.InFlight != 3 || f.Calls != 14 ||
			f.Errors != 7 || f.SleepsAt != 0 {
			t.Errorf("with both: %+v", f)
		}
		one.report(false, 0, 0)
		time.Sleep(time.Second)
		two.report(false, 0, 0)
		idleSince := time.Now()
		time.Sleep(5 * time.Second)
		if f := l.Collect(time.Now()).Functions[0]; f.InFlight != 0 || f.Calls != 0 ||
			f.SleepsAt != idleSince.Add(30*time.Second).Round(time.Second).UnixMilli() {
			t.Errorf("after 5 s without calls: %+v, idle since %v", f, idleSince)
		}
		// A function that is absent from a full report has no load on that edge.
		two.report(false, 5, 0)
		two.sequence++
		two.publish(&wire.LoadReport{Edge: "two", Incarnation: "two", Sequence: two.sequence, Full: true, Parts: 1})
		if f := l.Collect(time.Now()).Functions[0]; f.InFlight != 0 {
			t.Errorf("after a full report: %+v", f)
		}
		stop()
		synctest.Wait()
		if subscriptions != 0 {
			t.Error("still subscribed after Poll has returned")
		}
	})
}
