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
	limiter                   flowcontrol.RateLimiter
	workloads                 *workload.Set

	mu             sync.Mutex // guards the fields below
	workloadByName map[string]orchestrator.Workload
	changes        []scaleEvent
}

func (driver *rateLimitedOrchestrator) Scale(
	ctx context.Context, request orchestrator.ScaleRequest,
) (orchestrator.ScaleResult, error) {
	if err := driver.limiter.Wait(ctx); err != nil {
		return orchestrator.ScaleResult{}, err
	}
	driver.mu.Lock()
	defer driver.mu.Unlock()
	wl := driver.workloadByName[request.Function]
	driver.changes = append(driver.changes, scaleEvent{time.Now(), request.Function, wl.DesiredReplicas, request.Replicas})
	wl.DesiredReplicas, wl.Revision = request.Replicas, orchestrator.Revision(strconv.Itoa(len(driver.changes)))
	wl.Replicas = slices.DeleteFunc(slices.Clone(wl.Replicas), func(r orchestrator.Replica) bool {
		return slices.Contains(request.Victims, r.Name)
	})
	for i := 0; len(wl.Replicas) < wl.DesiredReplicas; i++ {
		r := orchestrator.Replica{Name: fmt.Sprintf("%s-%d", wl.Name, i), Phase: orchestrator.Ready}
		if !slices.ContainsFunc(wl.Replicas, func(other orchestrator.Replica) bool { return other.Name == r.Name }) {
			wl.Replicas = append(wl.Replicas, r)
		}
	}
	driver.workloadByName[request.Function] = wl
	driver.workloads.WorkloadChanged(wl)
	return orchestrator.ScaleResult{DesiredReplicas: wl.DesiredReplicas, Revision: wl.Revision}, nil
}

// TestBenchFlashCrowd runs 10,000 functions for an hour of virtual time. After 30 minutes each suddenly needs
// 2, 4, 8 or 16 replicas instead of one, for ten minutes. It measures in which order and how fast they get
// them.
func TestBenchFlashCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			hour, crowdStart, crowdEnd = time.Hour, 30 * time.Minute, 40 * time.Minute
			callsPerReplica            = 10
			busyInterval, idleInterval = 500 * time.Millisecond, 10 * time.Second // between passes
		)
		replicasNeeded := func(i int) int { return 2 << (i % 4) }
		log := slog.New(slog.DiscardHandler)
		workloadSet := workload.New(time.Now, log)
		driver := &rateLimitedOrchestrator{
			limiter:        flowcontrol.NewTokenBucketRateLimiter(kube.ScaleQPS, kube.ScaleBurst),
			workloads:      workloadSet,
			workloadByName: map[string]orchestrator.Workload{},
		}
		names, workloads := make([]string, benchFunctions), make([]orchestrator.Workload, benchFunctions)
		for i := range names {
			names[i] = fmt.Sprintf("function-%04d", i)
			workloads[i] = orchestrator.Workload{
				Key:             names[i],
				Name:            names[i],
				Kind:            "Deployment",
				DesiredReplicas: 1,
				Replicas:        []orchestrator.Replica{{Name: names[i] + "-0", Phase: orchestrator.Ready}},
				Annotations: map[string]string{
					"SlimFaas/Function": "true", "SlimFaas/Scale": fmt.Sprintf(`{"Target":{"Concurrency":%d}}`, callsPerReplica),
				},
			}
			driver.workloadByName[names[i]] = workloads[i]
		}
		workloadSet.Reset(workloads, nil)
		leader := New(Options{
			Workloads:    workloadSet,
			EdgeLoads:    demand.NewLoads(),
			QueueDemand:  demand.NewQueueDemand(),
			Publisher:    publisher.New("s", ""),
			Bus:          nopDeps{},
			Waker:        nopDeps{},
			Triggers:     triggers.New(triggers.Options{}),
			Orchestrator: driver,
			Log:          log,
		})
		leader.Publisher.BeginTerm(1)
		leader.QueueDemand.ApplySnapshot(time.Now(), time.Now(), &wire.DemandReport{})
		term := &leaderTerm{
			Controller:     leader,
			holdsLock:      func() bool { return true },
			states:         map[string]*functionState{},
			savedActivity:  map[string]time.Time{},
			activityToSave: map[string]time.Time{},
			results:        make(chan taskResult),
		}
		startedAt, lastReportAt, lastBusyAt := time.Now(), time.Time{}, time.Time{}
		time.Sleep(time.Second)
		busyTime := make([]time.Duration, benchFunctions) // time that calls were open, summed
		for sequence := uint64(0); time.Since(startedAt) < hour; {
			now := time.Now()
			elapsed := now.Sub(startedAt)
			if elapsed >= crowdStart-idleInterval && elapsed < crowdStart+time.Minute ||
				elapsed >= crowdEnd-idleInterval && elapsed < crowdEnd+2*time.Minute || term.requestsInFlight > 0 {
				lastBusyAt = now
			}
			passInterval := idleInterval
			if now.Sub(lastBusyAt) < 10*time.Second {
				passInterval = busyInterval
			}
			if sequence == 0 || now.Sub(lastReportAt) >= time.Second {
				sequence++
				report := &wire.LoadReport{Edge: "edge-0", Incarnation: "1", Sequence: sequence, Full: true, Parts: 1, Epoch: 1}
				for i, name := range names {
					open := callsPerReplica / 2
					if elapsed >= crowdStart && elapsed < crowdEnd {
						open = callsPerReplica * replicasNeeded(i)
					}
					if !lastReportAt.IsZero() {
						busyTime[i] += time.Duration(open) * now.Sub(lastReportAt)
					}
					report.Functions = append(report.Functions, &wire.FunctionLoad{
						Function: name,
						InFlight: uint32(open),
						ReadAtUs: uint64(elapsed.Microseconds()),
						Calls: &wire.WorkCount{
							Begun:  uint64(busyTime[i] / (100 * time.Millisecond)),
							BusyUs: uint64(busyTime[i].Microseconds()),
						},
					})
				}
				term.EdgeLoads.Apply(now, report)
				lastReportAt = now
			}
			term.queueState = queueState{readAt: now}
			term.handlePendingResults()
			term.reconcile(t.Context(), now, sequence == 1)
			synctest.Sleep(passInterval)
		}
		term.handlePendingResults()
		reportCrowdResults(t, driver, startedAt.Add(crowdStart), startedAt.Add(crowdEnd), names, replicasNeeded)
	})
}

// reportCrowdResults checks and prints the request rate, and how long functions waited for replicas.
func reportCrowdResults(
	t *testing.T, driver *rateLimitedOrchestrator, crowdStartAt, crowdEndAt time.Time, names []string, replicasNeeded func(
		i int,
	) int,
) {
	t.Helper()
	maxPerMinute, firstChangeAfter, lastChangeAfter := 0, map[string]time.Duration{}, map[string]time.Duration{}
	windowStart := 0
	for i, c := range driver.changes {
		for c.at.Sub(driver.changes[windowStart].at) > time.Minute {
			windowStart++
		}
		maxPerMinute = max(maxPerMinute, i-windowStart+1)
		if c.at.Before(crowdStartAt) {
			t.Fatalf("changed without a reason: %+v", c)
		}
		if _, known := firstChangeAfter[c.function]; !known {
			firstChangeAfter[c.function] = c.at.Sub(crowdStartAt)
		}
		if c.at.Before(crowdEndAt) {
			lastChangeAfter[c.function] = c.at.Sub(crowdStartAt)
		}
	}
	waitsByNeed := map[int][]time.Duration{} // time to the first scale-up, by replicas needed
	slowest := time.Duration(0)
	for i, name := range names {
		if driver.workloadByName[name].DesiredReplicas != 1 || lastChangeAfter[name] == 0 {
			t.Fatalf("%s has %d replicas at the end, and got more after %s",
				name, driver.workloadByName[name].DesiredReplicas, lastChangeAfter[name])
		}
		waitsByNeed[replicasNeeded(i)] = append(waitsByNeed[replicasNeeded(i)], firstChangeAfter[name])
		slowest = max(slowest, lastChangeAfter[name])
	}
	median := func(n int) float64 {
		slices.Sort(waitsByNeed[n])
		return waitsByNeed[n][len(waitsByNeed[n])/2].Seconds()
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
		slowest.Round(time.Second), len(driver.changes))
}
