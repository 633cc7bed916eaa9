package dashboard_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestScrapeDoesNotWaitForHungQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector()
		var requests atomic.Int32
		queue := &fakeQueue{}
		collector.Queue = queue
		queue.cluster = func(ctx context.Context) (*wire.ClusterResponse, error) {
			requests.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		checker := dashboard.NewHealthChecker(collector)
		go checker.Run(t.Context())
		scrape := func() (series int) {
			scraped, startedAt := make(chan prometheus.Metric, 100), time.Now()
			metrics.HealthCollector(checker.Issues).Collect(scraped)
			if time.Since(startedAt) > 250*time.Millisecond {
				t.Errorf("a scrape took %s", time.Since(startedAt))
			}
			return len(scraped)
		}
		if series := scrape() + scrape(); series != 0 {
			t.Errorf("%d series before anything is known", series)
		}
		if issues, _ := checker.Issues(t.Context()); len(issues) != 1 || issues[0].Kind != health.NoQueueLeader {
			t.Errorf("a caller that waits got %+v", issues)
		}
		time.Sleep(time.Minute)
		if n := requests.Load(); n != 1 {
			t.Errorf("got %d queue requests for three concurrent checks and an idle minute, want 1", n)
		}
		if series := scrape(); series != len(health.KindsBySeverity)+1 {
			t.Errorf("the next scrape has %d series", series)
		}
	})
}

func TestElectedLeaderThatDoesNotServeIsNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector()
		collector.Queue = fakeQueue{cluster: func(context.Context) (*wire.ClusterResponse, error) {
			return &wire.ClusterResponse{Leader: "queue-0"}, nil
		}}
		checker := dashboard.NewHealthChecker(collector)
		go checker.Run(t.Context())
		issues, _ := checker.Issues(t.Context())
		if len(issues) != 1 {
			t.Fatalf("issues = %+v, want one", issues)
		}
		if got := issues[0].Kind; got != health.NoQueueLeader {
			t.Errorf("kind = %s, want %s", got, health.NoQueueLeader)
		}
	})
}

func TestStartIssuesFollowFunctionRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		collector := newCollector(&wire.FunctionRecord{Name: "f"})
		const startingState = wire.ReplicaState_REPLICA_STATE_STARTING
		starting := replicasInStates(startingState)
		crashed := replicasInStates(startingState)
		ready := replicasInStates(wire.ReplicaState_REPLICA_STATE_READY)
		crashed[0].Detail = "crash 1"
		crashed[0].Cause = string(function.CauseCrashed)
		crashed[0].CrashCount = 1
		for i, step := range []struct {
			replicas []*wire.Replica
			seconds  time.Duration
			want     health.Kind
		}{
			{starting, 20, health.SlowStart}, {ready, 1, ""}, {nil, 1, ""}, // teaches the edge that a start takes 20 s
			{crashed, 1, health.Crashing}, {starting, 600, health.Crashing}, {ready, 1, ""}, {nil, 1, ""},
			{starting, 39, ""}, {starting, 2, health.SlowStart}, {nil, 0, ""},
		} {
			collector.Functions.Apply(&wire.FunctionRecord{
				Name:            "f",
				Version:         &wire.Version{Epoch: 2, Seq: uint64(i)},
				DesiredReplicas: int32(len(step.replicas)),
				Replicas:        step.replicas,
			}, &function.Specification{})
			time.Sleep(step.seconds * time.Second)
			if got := collector.Collect(time.Now()).Functions[0].IssueKind; got != step.want {
				t.Errorf("step %d: %q, want %q", i, got, step.want)
			}
		}
	})
}
