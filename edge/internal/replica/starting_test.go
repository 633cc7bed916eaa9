package replica_test

import (
	"cmp"
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// publisherScene is what an edge sees before the caller at callerAddr publishes.
type publisherScene struct {
	set         *replica.Set
	connectedAt time.Time
	scheduledAt time.Time // of the replica, which the edge may hear of later
}

func (p *publisherScene) connect() { p.connectedAt = time.Now() }

// publish returns how long an event is held. Like the edge, it gives up after five seconds.
func (p *publisherScene) publish(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	start := time.Now()
	p.set.WaitForPublisher(ctx, callerAddr, p.connectedAt)
	return time.Since(start)
}

// act performs one step of a scene, after which 100 ms pass.
func (p *publisherScene) act(t *testing.T, step string) {
	t.Helper()
	apply := func(record *wire.FunctionRecord) { p.set.Apply(record, &function.Specification{}) }
	listPod := func(expiresUnixMs int64) {
		pods := &wire.Identity{Addresses: []*wire.OwnAddress{{Ip: callerIP, ExpiresUnixMs: expiresUnixMs}}}
		apply(&wire.FunctionRecord{Name: "db", AssignsPorts: true, NamespacePods: pods})
	}
	starting := callerRecord(wire.ReplicaState_REPLICA_STATE_PENDING)
	pendingSince := func(at time.Time) *wire.Identity {
		return &wire.Identity{Pending: true, PendingSinceUnixMs: at.UnixMilli()}
	}
	starting.Replicas[0].Identity = pendingSince(cmp.Or(p.scheduledAt, time.Now()))
	switch step {
	case "schedule":
		p.scheduledAt = time.Now()
	case "schedule, by a fast clock":
		p.scheduledAt = time.Now().Add(time.Hour)
	case "start at an unknown time":
		starting.Replicas[0].Identity.PendingSinceUnixMs = 0
		apply(starting)
	case "connect":
		p.connect()
	case "publish":
		p.publish(t.Context())
	case "wait":
		time.Sleep(20 * time.Second)
	case "local":
		p.set.LocalNetworks = []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}
	case "want":
		apply(&wire.FunctionRecord{Name: "web", DesiredReplicas: 1})
	case "start":
		apply(starting)
	case "start another":
		starting.DesiredReplicas = 2
		starting.Replicas = append(starting.Replicas, &wire.Replica{Name: "web-2", Identity: pendingSince(time.Now())})
		apply(starting)
	case "start a run":
		starting.Name, starting.Kind = "job/report", "Job"
		apply(starting)
	case "list pod":
		listPod(0)
	case "list stopping pod":
		listPod(time.Now().Add(time.Minute).UnixMilli())
	case "unlist pod":
		apply(&wire.FunctionRecord{Name: "db", Deleted: true})
	default:
		t.Fatalf("unknown step %q", step)
	}
	time.Sleep(100 * time.Millisecond)
}

func TestPublisherWaitsOnlyForReplicasThatItMayBe(t *testing.T) {
	t.Parallel()
	const held = 5 * time.Second
	for name, c := range map[string]struct {
		steps []string
		want  time.Duration
	}{
		"an older connection":            {[]string{"connect", "want", "start"}, 0},
		"older than a job run":           {[]string{"connect", "start a run"}, 0},
		"a newer connection":             {[]string{"start", "connect"}, held},
		"a connection of unknown age":    {[]string{"start"}, held},
		"a record that is repeated":      {[]string{"start", "connect", "start"}, held},
		"listed after it has connected":  {[]string{"want", "connect", "start"}, held},
		"between two replicas":           {[]string{"start", "connect", "start another"}, held},
		"between a replica and a run":    {[]string{"start", "connect", "start a run"}, held},
		"a slow replica":                 {[]string{"start", "wait", "connect"}, held},
		"a stuck replica, and a new one": {[]string{"start", "wait", "connect", "publish", "start a run"}, 0},
		"an address that was reassigned": {
			[]string{"start", "wait", "connect", "publish", "start a run", "connect"}, held,
		},

		"a record that comes late":       {[]string{"schedule", "connect", "wait", "start"}, held},
		"a run's record that comes late": {[]string{"schedule", "connect", "wait", "start a run"}, held},
		"older than a late record's pod": {[]string{"connect", "schedule", "wait", "start"}, 0},
		"a pod of unknown age":           {[]string{"connect", "start at an unknown time"}, held},
		"a pod from the future":          {[]string{"schedule, by a fast clock", "start", "connect"}, held},
		"first listed as a mere pod":     {[]string{"schedule", "connect", "list pod", "start"}, held},

		"a pod that was there before":      {[]string{"list pod", "start", "list pod", "connect"}, 0},
		"a pod that may be the replica":    {[]string{"start", "list pod", "connect"}, held},
		"the address of a stopping pod":    {[]string{"list pod", "list stopping pod", "start", "connect"}, held},
		"the address of a pod that's gone": {[]string{"list pod", "unlist pod", "start", "connect"}, held},

		"a container that has just connected": {[]string{"local", "connect"}, time.Second},
		"a container that is reported late":   {[]string{"local", "connect", "start"}, held},
		"a container with an old connection":  {[]string{"local", "connect", "wait", "start"}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			set, _ := newBackend()
			scene := &publisherScene{set: set}
			for _, step := range c.steps {
				scene.act(t, step)
			}
			if got := scene.publish(t.Context()); got != c.want {
				t.Errorf("%s: after %q, an event was held for %v, want %v", name, c.steps, got, c.want)
			}
		})
	}
}

func TestPublisherIsReleasedByTheReplicaItWaitsFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		set, _ := newBackend()
		scene := &publisherScene{set: set}
		for _, step := range []string{"start", "connect", "start a run"} {
			scene.act(t, step)
		}
		time.AfterFunc(time.Second, func() {
			set.Apply(callerRecord(ready, &wire.OwnAddress{Ip: "10.0.0.8"}), &function.Specification{})
		})
		if got := scene.publish(t.Context()); got != time.Second {
			t.Errorf("the event was held for %v, want 1s", got)
		}
	})
}

func TestOnlyANewReplicaMakesReconnectingCostly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		set, _ := newBackend()
		scene := &publisherScene{set: set}
		for _, c := range []struct {
			step string
			want bool
		}{{"connect", false}, {"start", true}, {"wait", false}, {"start another", true}} {
			scene.act(t, c.step)
			if got := set.AwaitsNewAddress(); got != c.want {
				t.Errorf("AwaitsNewAddress() after %q = %t, want %t", c.step, got, c.want)
			}
		}
	})
}
