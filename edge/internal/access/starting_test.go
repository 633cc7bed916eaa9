package access_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// delay is how long after a job run's first request the edge learns its address.
const delay = time.Second

type firstRequest struct {
	request, want string
	wantWait      time.Duration
}

func TestNewAddressIsAwaitedOnlyWhereItMatters(t *testing.T) {
	t.Parallel()
	for _, c := range []firstRequest{
		{"GET /function/shop/x", "yes", 0},
		{"POST /publish-event/shop/x", "yes", 0},
		{"POST /publish-stream/public/x", "yes", 0},
		{"POST /job/report", "ext", 0},
		{"GET /cluster", "404", 0},
		{"GET /function/shop/admin", "yes", delay},
		{"GET /function/keyed/x", "yes", delay},
		{"GET /async-calls/" + callID("keyed/x"), "yes", delay},
		{"POST /publish-event/private/x", "yes", delay},
		{"POST /publish-event/shop/admin", "yes", delay},
		{"POST /publish-stream/private/x", "home", delay},
		{"POST /publish-stream/public/admin", "home", delay},
		{"GET /data/sets/a", "home", delay},
		{"GET /data/streams", "yes", delay},
		{"POST /job/private", "home", delay},
		{"GET /job/private", "home", delay},
		{"POST /job-schedules/report", "home", delay},
		{"GET /jobs/status", "home", delay},
	} {
		c.check(t)
	}
}

func TestFirstMessageStaysInItsNamespace(t *testing.T) {
	t.Parallel()
	for _, other := range []*wire.FunctionRecord{
		{Name: "neighbor", Namespace: "away"},
		{Name: "web.home", Workload: "web.home"}, // another watched namespace has no function yet
	} {
		firstRequest{"POST /publish-stream/public/x", "home", delay}.check(t, other)
		firstRequest{"POST /publish-event/shop/x", "yes", delay}.check(t, other)
	}
}

func (c firstRequest) check(t *testing.T, others ...*wire.FunctionRecord) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		e := newEdgeWithoutListeners(t)
		for _, record := range others {
			e.apply(record)
		}
		const starting = wire.ReplicaState_REPLICA_STATE_STARTING
		e.apply(&wire.FunctionRecord{Name: "job/report", Replicas: []*wire.Replica{{Name: "run", State: starting}}})
		report := time.AfterFunc(delay, func() {
			e.apply(&wire.FunctionRecord{Name: "job/report", Replicas: replicasAt(jobHost, starting)})
		})
		defer report.Stop()
		startedAt := time.Now()
		method, target, _ := strings.Cut(c.request, " ")
		got := e.outcome(row{}, entrance{kind: "public"}, caller{host: jobHost}, method, target)
		if waited := time.Since(startedAt); waited != c.wantWait {
			t.Errorf("%s waited %v, want %v", c.request, waited, c.wantWait)
		}
		if got != c.want {
			t.Errorf("outcome of %s = %s, want %s", c.request, got, c.want)
		}
	})
}

func newEdgeWithoutListeners(t *testing.T) *edge {
	t.Helper()
	functions := replica.NewSet(loadreport.NewTracker())
	api := httpapi.New(httpapi.Options{
		Functions:     functions,
		MaxBodyBytes:  1 << 20,
		FunctionTable: &apitest.FunctionTable{},
	})
	e := &edge{t: t, Edge: &edgetest.Edge{Functions: functions, API: api}}
	e.registerRoutes(false)
	e.apply(&wire.FunctionRecord{Name: "shop"}, "PathsStartWithVisibility: Private:/admin",
		"SubscribeEvents: Public:shop,Private:private", "SubscribeStream: Public:public,Private:private")
	e.apply(&wire.FunctionRecord{Name: "keyed"}, "RequireKey: true")
	return e
}
