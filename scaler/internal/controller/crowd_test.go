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

// scaleEvent is one change of replicas that the orchestrator made.
type scaleEvent struct {
	at       time.Time
	function string
	from, to int
}

// rateLimitedOrchestrator is a fake orchestrator with the Kubernetes driver's rate limit.
type rateLimitedOrchestrator struct {
	orchestrator.Orchestrator // nil: only Scale is called
	limit                     flowcontrol.RateLimiter
	workloads                 *workload.Set

	mu      sync.Mutex // guards the fields below
	known   map[string]orchestrator.Workload
	changes []scaleEvent
}

func (l *rateLimitedOrchestrator) Scale(
	ctx context.Context, request orchestrator.Request,
) (orchestrator.Scaled, error) {
	if err := l.limit.Wait(ctx); err != nil {
		return orchestrator.Scaled{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	wl := l.known[request.Function]
	l.changes = append(l.changes, scaleEvent{time.Now(), request.Function, wl.Wanted, request.Replicas})
	wl.Wanted, wl.Revision = request.Replicas, orchestrator.Revision(strconv.Itoa(len(l.changes)))
	wl.Replicas = slices.DeleteFunc(slices.Clone(wl.Replicas), func(r orchestrator.Replica) bool {
		return slices.Contains(request.Victims, r.Name)
	})
	for i := 0; len(wl.Replicas) < wl.Wanted; i++ {
		r := orchestrator.Replica{Name: fmt.Sprintf("%s-%d", wl.Name, i), Phase: orchestrator.Ready}
		if !slices.ContainsFunc(wl.Replicas, func(other orchestrator.Replica) bool { return other.Name == r.Name }) {
			wl.Replicas = append(wl.Replicas, r)
		}
	}
	l.known[request.Function] = wl
	l.workloads.Workload(wl)
	return orchestrator.Scaled{Wanted: wl.Wanted, Revision: wl.Revision}, nil
}

// TestBenchFlashCrowd runs 10,000 functions for an hour of virtual time. After 30 minutes each suddenly needs
// 2, 4, 8 or 16 replicas instead of one, for ten minutes. It measures in which order and how fast they get
// them.
func TestBenchFlashCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			hour, crowdAt, crowdEnds   = time.Hour, 30 * time.Minute, 40 * time.Minute
			perReplica                 = 10                                       // calls
			busyInterval, idleInterval = 500 * time.Millisecond, 10 * time.Second // between passes
		)
		need := func(i int) int { return 2 << (i % 4) }
		log := slog.New(slog.DiscardHandler)
		view := workload.New(time.Now, log)
		l := &rateLimitedOrchestrator{
			limit: flowcontrol.NewTokenBucketRateLimiter(kube.ScaleQPS, kube.ScaleBurst), workloads: view,
			known: map[string]orchestrator.Workload{},
		}
		names, all := make([]string, benchFunctions), make([]orchestrator.Workload, benchFunctions)
		for i := range names {
			names[i] = fmt.Sprintf("function-%04d", i)
			all[i] = orchestrator.Workload{
				Key: names[i], Name: names[i], Kind: "Deployment", Wanted: 1,
				Replicas: []orchestrator.Replica{{Name: names[i] + "-0", Phase: orchestrator.Ready}},
				Annotations: map[string]string{
					"SlimFaas/Function": "true", "SlimFaas/Scale": fmt.Sprintf(`{"Target":{"Concurrency":%d}}`, perReplica),
				},
			}
			l.known[names[i]] = all[i]
		}
		view.Reset(all, nil)
		leader := New(Options{
			Workloads: view, Loads: demand.NewLoads(), Demand: demand.NewQueue(), Publisher: publisher.New("s", ""),
			Bus: nopDeps{}, Waker: nopDeps{},
			Triggers: triggers.New(triggers.Options{}), Orchestrator: l, Log: log,
		})
		leader.Publisher.BeginTerm(1)
		leader.Demand.ApplySnapshot(time.Now(), time.Now(), &wire.DemandReport{})
		m := &leaderTerm{
			Controller: leader, holdsLock: func() bool { return true }, states: map[string]*functionState{},
			savedActivity: map[string]time.Time{}, latestActivity: map[string]time.Time{},
			results: make(chan taskResult),
		}
		began, reported, changed := time.Now(), time.Time{}, time.Time{}
		time.Sleep(time.Second)
		used := make([]time.Duration, benchFunctions) // time that calls were open, summed
		for sequence := uint64(0); time.Since(began) < hour; {
			now := time.Now()
			at := now.Sub(began)
			if at >= crowdAt-idleInterval && at < crowdAt+time.Minute ||
				at >= crowdEnds-idleInterval && at < crowdEnds+2*time.Minute || m.requestsInFlight > 0 {
				changed = now
			}
			pause := idleInterval
			if now.Sub(changed) < 10*time.Second {
				pause = busyInterval
			}
			if sequence == 0 || now.Sub(reported) >= time.Second {
				sequence++
				report := &wire.LoadReport{Edge: "edge-0", Incarnation: "1", Sequence: sequence, Full: true, Parts: 1, Epoch: 1}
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
			m.reconcile(t.Context(), now, sequence == 1)
			time.Sleep(pause)
			synctest.Wait()
		}
		m.handleReadyResults()
		reportCrowdResults(t, l, began.Add(crowdAt), began.Add(crowdEnds), names, need)
	})
}

// reportCrowdResults checks and prints the request rate, and how long functions waited for replicas.
func reportCrowdResults(
	t *testing.T, l *rateLimitedOrchestrator, begins, ends time.Time, names []string, need func(i int) int,
) {
	t.Helper()
	maxPerMinute, first, served := 0, map[string]time.Duration{}, map[string]time.Duration{}
	oldest := 0
	for i, c := range l.changes {
		for c.at.Sub(l.changes[oldest].at) > time.Minute {
			oldest++
		}
		maxPerMinute = max(maxPerMinute, i-oldest+1)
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
	waits := map[int][]time.Duration{} // time to the first scale-up, by replicas needed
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
	rate, limit := float64(maxPerMinute)/60, kube.ScaleQPS+kube.ScaleBurst/60.0
	verdict := func(ok bool) string {
		if !ok {
			t.Fail()
			return "short"
		}
		return "ok"
	}
	fmt.Printf("figure crowd-requests-a-second ours=%.0f bar=<=%.0f %s\n", rate, limit, verdict(rate <= limit))
	fmt.Printf("figure crowd-first-growth ours=%.1fs-for-16-replicas,%.1fs-for-8,%.1fs-for-4,%.1fs-for-2 "+
		"bar=in-this-order %s\n",
		median(16), median(8), median(4), median(2),
		verdict(median(16) < median(8) && median(8) < median(4) && median(4) < median(2)))
	fmt.Printf("all functions had what they need after %s, with %d requests in the hour\n",
		last.Round(time.Second), len(l.changes))
}
