package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgeTier is a scraped edge and two others, which have served 20 functions.
type edgeTier struct {
	loneEdge
	trackers    []*loadreport.Tracker // of the other edges
	collector   *dashboard.Collector
	peers       []*replica.Function // the function f0 at each other edge
	backlog     wire.DemandReport
	subscriber  atomic.Pointer[func(*wire.LoadReport)]
	loadsPassed atomic.Int64 // entries in the replies to queries
	queryErr    error
}

func startEdgeTier(t *testing.T) *edgeTier {
	var records []*wire.FunctionRecord
	for i := range 20 {
		records = append(records, &wire.FunctionRecord{
			Name:            fmt.Sprint("f", i),
			DesiredReplicas: 1,
			Replicas:        replicasInStates(wire.ReplicaState_REPLICA_STATE_READY),
		})
	}
	c := newCollector(records...)
	tier := &edgeTier{collector: c}
	tier.trackers = []*loadreport.Tracker{tier.startPeer(t, "a", records), tier.startPeer(t, "b", records)}
	c.Roster = tier
	c.Edge = tier
	c.QueriesLoad = true
	c.Queue = fakeQueue{
		cluster: func(context.Context) (*wire.ClusterResponse, error) {
			return &wire.ClusterResponse{Leader: "queue-0"}, nil
		},
		demand: func(context.Context) (*wire.DemandReport, error) { return &tier.backlog, nil },
	}
	time.Sleep(20500 * time.Millisecond) // between two periodic reports
	return tier
}

func (tier *edgeTier) Peers() []string { return []string{"a", "b"} }

func (tier *edgeTier) SubscribeLoadReports(handle func(*wire.LoadReport)) func() {
	tier.subscriber.Store(&handle)
	return func() { tier.subscriber.Store(nil) }
}

func (tier *edgeTier) RequestLoadReports() {
	for _, tracker := range tier.trackers {
		tracker.RequestFullReport()
	}
}

func (tier *edgeTier) QueryLoad(functions []string, handle func(*wire.LoadReport)) (func(), error) {
	if tier.queryErr != nil {
		return nil, tier.queryErr
	}
	for _, tracker := range tier.trackers {
		tracker.Query(functions, func(m *wire.LoadReport) error {
			tier.loadsPassed.Add(int64(len(m.Functions)))
			handle(m)
			return nil
		})
	}
	return func() {}, nil
}

func (tier *edgeTier) startPeer(t *testing.T, id string, records []*wire.FunctionRecord) *loadreport.Tracker {
	tracker := loadreport.NewTracker()
	functions := replica.NewSet(tracker)
	for _, record := range records {
		functions.Apply(record, &function.Specification{})
		tracker.Function(record.Name).RecordActivity()
	}
	tier.peers = append(tier.peers, functions.All()[0])
	reporter := &loadreport.Reporter{
		Tracker:     tracker,
		Incarnation: id,
		Functions:   functions,
		Publish: func(m *wire.LoadReport) error {
			if handle := tier.subscriber.Load(); handle != nil {
				(*handle)(m)
			}
			return nil
		},
	}
	go reporter.Run(t.Context())
	return tracker
}

func (tier *edgeTier) failCalls() {
	for range 5 {
		tier.peers[0].Outcomes.Record(500)
	}
}

func (tier *edgeTier) queueCalls() {
	tier.backlog.Functions = []*wire.FunctionDemand{{Function: "f0", Queued: 9, OldestMs: 15_000}}
}

func TestScrapeFindsIssuesOfAllEdgesWithoutFullReports(t *testing.T) {
	t.Parallel()
	failing := []health.Kind{health.CallsFailing}
	stuck := []health.Kind{health.CallsStuck}
	for name, c := range map[string]struct {
		prepare func(*edgeTier)
		want    []health.Kind
		loads   int64
	}{
		"healthy":                  {func(*edgeTier) {}, nil, 0},
		"failures at another edge": {(*edgeTier).failCalls, failing, 3},
		"successes at a third edge outweigh them": {func(tier *edgeTier) {
			tier.failCalls()
			for range 100 {
				tier.peers[1].Outcomes.Record(200)
			}
		}, nil, 3},
		"old failures": {func(tier *edgeTier) {
			tier.failCalls()
			time.Sleep(61 * time.Second)
		}, nil, 0},
		"pending request": {func(tier *edgeTier) {
			tier.peers[0].Load().BeginPending()
			time.Sleep(11 * time.Second)
		}, stuck, 1},
		"stuck backlog": {(*edgeTier).queueCalls, stuck, 2},
		"another edge delivers the backlog": {func(tier *edgeTier) {
			tier.queueCalls()
			tier.peers[1].Outcomes.RecordAttempt(200, time.Millisecond)
		}, nil, 2},
		"the query cannot be sent": {func(tier *edgeTier) {
			tier.failCalls()
			tier.queryErr = errors.New("too large")
		}, failing, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tier := startEdgeTier(t)
				c.prepare(tier)
				checker := dashboard.NewHealthChecker(tier.collector)
				go checker.Run(t.Context())
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				issues, ok := checker.Issues(ctx)
				if !ok || !slices.EqualFunc(issues, c.want, func(i health.Issue, k health.Kind) bool { return i.Kind == k }) {
					t.Errorf("got %+v, %t; want %v", issues, ok, c.want)
				}
				if got := tier.loadsPassed.Load(); got != c.loads {
					t.Errorf("the replies had %d entries, want %d", got, c.loads)
				}
			})
		})
	}
}
