package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type nobody struct{}

func (nobody) Publish(string, proto.Message) error { return nil }

func (nobody) RequestMany(context.Context, string, proto.Message, time.Duration) ([][]byte, error) {
	return nil, nil
}

func (nobody) Raise(string) {}

func (nobody) LastWakes() map[string]time.Time { return nil }

func (nobody) Refusals() map[string]error { return nil }

// looking is a term that has looked at n functions with a ready replica each, and the set of workloads that tells it of them.
func looking(t testing.TB, n int, bus Bus) (*term, *workload.Set) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	view := workload.New(time.Now, log)
	var workloads []orchestrator.Workload
	report := &wire.LoadReport{Edge: "edge-0", Sequence: 1, Full: true, Parts: 1}
	for i := range n {
		name := fmt.Sprintf("function-%d", i)
		workloads = append(workloads, orchestrator.Workload{
			Key: name, Name: name, Kind: "Deployment", Wanted: 1, Replicas: []orchestrator.Replica{{Name: name + "-0", Phase: orchestrator.Ready}},
		})
		report.Functions = append(report.Functions, &wire.FunctionLoad{Function: name, InFlight: 1})
	}
	view.Reset(workloads, nil)
	loads := demand.NewLoads()
	loads.Apply(time.Now(), report)
	leader := New(Options{
		Workloads: view, Loads: loads, Demand: demand.NewQueue(), Publisher: publisher.New("s", ""), Bus: bus, Waker: nobody{}, Triggers: triggers.New(triggers.Options{}), Log: log,
	})
	leader.Publisher.Begin(1)
	o := &term{Controller: leader, holdsLock: func() bool { return true }, states: map[string]*functionState{}, savedActivity: map[string]time.Time{}, latestActivity: map[string]time.Time{}}
	o.reconcile(t.Context(), time.Now(), true)
	return o, view
}

// BenchmarkPass is one look at 10,000 functions of which nothing changed: what every load report costs at most.
func BenchmarkPass(b *testing.B) {
	o, _ := looking(b, 10_000, nobody{})
	for b.Loop() {
		o.reconcile(b.Context(), time.Now(), false)
	}
}

// published keeps the names of the records that go out.
type published struct {
	nobody
	names []string
}

func (p *published) Publish(_ string, m proto.Message) error {
	if record, is := m.(*wire.RecordAnnouncement); is {
		p.names = append(p.names, record.GetName())
	}
	return nil
}

func TestAReplicaThatChangesBetweenTwoPassesIsStatedAtOnce(t *testing.T) {
	t.Parallel()
	bus := &published{}
	o, view := looking(t, 1000, bus)
	bus.names = nil
	view.Workload(orchestrator.Workload{
		Key: "function-7", Name: "function-7", Kind: "Deployment", Wanted: 1, Replicas: []orchestrator.Replica{{Name: "function-7-0", Phase: orchestrator.Gone}},
	})
	o.publishReplicaChanges()
	if !slices.Equal(bus.names, []string{"function-7"}) {
		t.Errorf("stated %v", bus.names)
	}
	o.publishReplicaChanges()
	o.holdsLock = func() bool { return false }
	view.Workload(orchestrator.Workload{Key: "function-8", Name: "function-8", Kind: "Deployment", Wanted: 1})
	o.publishReplicaChanges()
	if len(bus.names) != 1 {
		t.Errorf("stated %v: twice, or though the term is over", bus.names)
	}
}

func TestFiguresSaySinceWhenNoReplicaIsReady(t *testing.T) {
	t.Parallel()
	o, view := looking(t, 1, nobody{})
	if f := o.FunctionMetrics()[0]; !f.UnreadySince.IsZero() {
		t.Errorf("a ready function: %+v", f)
	}
	view.Reset([]orchestrator.Workload{{Key: "function-0", Name: "function-0", Kind: "Deployment", Wanted: 1}}, nil)
	began := time.Now()
	for _, later := range []time.Duration{0, time.Minute} {
		o.reconcile(t.Context(), began.Add(later), false)
	}
	if f := o.FunctionMetrics()[0]; !f.UnreadySince.Equal(began) {
		t.Errorf("it lost its replica at %v: %+v", began, f)
	}
}

func TestAllRequestsThatHaveEndedAreTakenOverAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, _ := looking(t, 100, nobody{})
		o.results = make(chan taskResult)
		for name := range o.states {
			o.requestsInFlight++
			o.tasks.Go(func() { o.deliverResult(t.Context(), taskResult{request: orchestrator.Request{Function: name}}) })
		}
		synctest.Wait()
		o.waitForEvent(t.Context(), time.Now().Add(time.Hour), time.NewTimer(time.Hour), nil, nil, nil, newQueuePoller(nil, nil))
		if o.requestsInFlight != 0 {
			t.Errorf("%d of 100 requests that have ended count as under way", o.requestsInFlight)
		}
	})
}
