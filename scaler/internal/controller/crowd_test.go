//go:build bench

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/util/flowcontrol"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// grown is a change of replicas that an orchestrator has made.
type grown struct {
	at       time.Time
	function string
	from, to int
}

// limited is an orchestrator behind the limit of Kubernetes' driver.
type limited struct {
	orchestrator.Orchestrator // nil: only Scale is called
	limit                     flowcontrol.RateLimiter
	workloads                 *workload.Set

	mu      sync.Mutex // guards the fields below
	known   map[string]orchestrator.Workload
	changes []grown
}

func (l *limited) Scale(ctx context.Context, request orchestrator.Request) (orchestrator.Scaled, error) {
	if err := l.limit.Wait(ctx); err != nil {
		return orchestrator.Scaled{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	one := l.known[request.Function]
	l.changes = append(l.changes, grown{time.Now(), request.Function, one.Wanted, request.Replicas})
	one.Wanted, one.Revision = request.Replicas, orchestrator.Revision(strconv.Itoa(len(l.changes)))
	one.Replicas = slices.DeleteFunc(slices.Clone(one.Replicas), func(r orchestrator.Replica) bool { return slices.Contains(request.Victims, r.Name) })
	for i := 0; len(one.Replicas) < one.Wanted; i++ {
		r := orchestrator.Replica{Name: fmt.Sprintf("%s-%d", one.Name, i), Phase: orchestrator.Ready}
		if !slices.ContainsFunc(one.Replicas, func(other orchestrator.Replica) bool { return other.Name == r.Name }) {
			one.Replicas = append(one.Replicas, r)
		}
	}
	l.known[request.Function] = one
	l.workloads.Workload(one)
	return orchestrator.Scaled{Wanted: one.Wanted, Revision: one.Revision}, nil
}

// TestBenchFlashCrowd: 10,000 functions run for an hour, in virtual time. At half past, each suddenly needs 2, 4, 8 or 16 replicas instead of
// one, for ten minutes. The real limit and the real decisions say who gets them, and when.
func TestBenchFlashCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			hour, crowdAt, crowdEnds = time.Hour, 30 * time.Minute, 40 * time.Minute
			perReplica               = 10                                       // calls
			busy, calm               = 500 * time.Millisecond, 10 * time.Second // between two looks: while something changes, and else
		)
		need := func(i int) int { return 2 << (i % 4) }
		log := slog.New(slog.DiscardHandler)
		view := workload.New(time.Now, log)
		l := &limited{limit: flowcontrol.NewTokenBucketRateLimiter(kube.ScaleQPS, kube.ScaleBurst), workloads: view, known: map[string]orchestrator.Workload{}}
		names, all := make([]string, manyFunctions), make([]orchestrator.Workload, manyFunctions)
		for i := range names {
			names[i] = fmt.Sprintf("function-%04d", i)
			all[i] = orchestrator.Workload{
				Key: names[i], Name: names[i], Kind: "Deployment", Wanted: 1, Replicas: []orchestrator.Replica{{Name: names[i] + "-0", Phase: orchestrator.Ready}},
				Annotations: map[string]string{"SlimFaas/Function": "true", "SlimFaas/Scale": fmt.Sprintf(`{"Target":{"Concurrency":%d}}`, perReplica)},
			}
			l.known[names[i]] = all[i]
		}
		view.Reset(all, nil)
		leader := New(Options{
			Workloads: view, Loads: demand.NewLoads(), Demand: demand.NewQueue(), Publisher: publisher.New("s", ""), Bus: nobody{}, Waker: nobody{},
			Triggers: triggers.New(triggers.Options{}), Orchestrator: l, Log: log,
		})
		leader.Publisher.Begin(1)
		leader.Demand.ApplySnapshot(time.Now(), time.Now(), &wire.DemandReport{})
		m := &term{
			Controller: leader, holdsLock: func() bool { return true }, states: map[string]*functionState{}, savedActivity: map[string]time.Time{}, latestActivity: map[string]time.Time{},
			results: make(chan taskResult),
		}
		began, reported, changed := time.Now(), time.Time{}, time.Time{}
		time.Sleep(time.Second)
		used := make([]time.Duration, manyFunctions) // time that calls were open, summed
		for number := uint64(0); time.Since(began) < hour; {
			now := time.Now()
			at := now.Sub(began)
			if at >= crowdAt-calm && at < crowdAt+time.Minute || at >= crowdEnds-calm && at < crowdEnds+2*time.Minute || m.requestsInFlight > 0 {
				changed = now
			}
			pause := calm
			if now.Sub(changed) < 10*time.Second {
				pause = busy
			}
			if number == 0 || now.Sub(reported) >= time.Second {
				number++
				report := &wire.LoadReport{Edge: "edge-0", Incarnation: "1", Sequence: number, Full: true, Parts: 1, Epoch: 1}
				for i, name := range names {
					open := perReplica / 2
					if at >= crowdAt && at < crowdEnds {
						open = perReplica * need(i)
					}
					if !reported.IsZero() {
						used[i] += time.Duration(open) * now.Sub(reported)
					}
					report.Functions = append(report.Functions, &wire.FunctionLoad{
						Function: name, InFlight: uint32(open), ReadAtUs: uint64(at.Microseconds()),
						Calls: &wire.WorkCount{Begun: uint64(used[i] / (100 * time.Millisecond)), BusyUs: uint64(used[i].Microseconds())},
					})
				}
				m.Loads.Apply(now, report)
				reported = now
			}
			m.queueState = queueState{readAt: now}
			m.handleReadyResults()
			m.reconcile(t.Context(), now, number == 1)
			time.Sleep(pause)
			synctest.Wait()
		}
		m.handleReadyResults()
		judgeCrowd(t, l, began.Add(crowdAt), began.Add(crowdEnds), names, need)
	})
}

// judgeCrowd prints what became of the functions between the beginning of the crowd and its end.
func judgeCrowd(t *testing.T, l *limited, begins, ends time.Time, names []string, need func(i int) int) {
	t.Helper()
	most, first, served := 0, map[string]time.Duration{}, map[string]time.Duration{}
	oldest := 0
	for i, c := range l.changes {
		for c.at.Sub(l.changes[oldest].at) > time.Minute {
			oldest++
		}
		most = max(most, i-oldest+1)
		if c.at.Before(begins) {
			t.Fatalf("changed without a reason: %+v", c)
		}
		if _, known := first[c.function]; !known {
			first[c.function] = c.at.Sub(begins)
		}
		if c.at.Before(ends) {
			served[c.function] = c.at.Sub(begins)
		}
	}
	waits := map[int][]time.Duration{} // until the first growth, by what a function needs
	last := time.Duration(0)
	for i, name := range names {
		if l.known[name].Wanted != 1 || served[name] == 0 {
			t.Fatalf("%s has %d replicas at the end, and got more after %s", name, l.known[name].Wanted, served[name])
		}
		waits[need(i)] = append(waits[need(i)], first[name])
		last = max(last, served[name])
	}
	median := func(n int) float64 {
		slices.Sort(waits[n])
		return waits[n][len(waits[n])/2].Seconds()
	}
	rate, bar := float64(most)/60, kube.ScaleQPS+kube.ScaleBurst/60.0
	verdict := func(ok bool) string {
		if !ok {
			t.Fail()
			return "short"
		}
		return "ok"
	}
	fmt.Printf("figure crowd-requests-a-second ours=%.0f bar=<=%.0f %s\n", rate, bar, verdict(rate <= bar))
	fmt.Printf("figure crowd-first-growth ours=%.1fs-for-16-replicas,%.1fs-for-8,%.1fs-for-4,%.1fs-for-2 bar=in-this-order %s\n",
		median(16), median(8), median(4), median(2), verdict(median(16) < median(8) && median(8) < median(4) && median(4) < median(2)))
	fmt.Printf("all functions had what they need after %s, with %d requests in the hour\n", last.Round(time.Second), len(l.changes))
}
