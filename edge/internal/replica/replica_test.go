package replica_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	pending  = wire.ReplicaState_REPLICA_STATE_PENDING
	starting = wire.ReplicaState_REPLICA_STATE_STARTING
	ready    = wire.ReplicaState_REPLICA_STATE_READY
	draining = wire.ReplicaState_REPLICA_STATE_DRAINING
	gone     = wire.ReplicaState_REPLICA_STATE_GONE
)

// newReplica returns the replica "fn-fib-<n>" at 10.0.0.<n>.
func newReplica(n int, state wire.ReplicaState) *wire.Replica {
	return &wire.Replica{
		Name:     fmt.Sprintf("fn-fib-%d", n),
		Instance: fmt.Sprint("life-", n),
		Host:     fmt.Sprintf("10.0.0.%d", n),
		Ports:    []uint32{8080},
		State:    state,
		Probe:    &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
	}
}

// newRecord returns the function table's entry for "fib". epoch identifies the leading scaler, and seq orders
// its updates.
func newRecord(epoch, seq uint64, replicas ...*wire.Replica) *wire.FunctionRecord {
	return &wire.FunctionRecord{
		Name:            "fib",
		Version:         &wire.Version{Epoch: epoch, Seq: seq},
		DesiredReplicas: int32(len(replicas)),
		Replicas:        replicas,
	}
}

func defaultSpec() *function.Specification {
	return &function.Specification{NumberParallelRequestPerPod: 10}
}

// newSet returns a Set with rec applied, and its function "fib".
func newSet(t *testing.T, rec *wire.FunctionRecord) (*replica.Set, *replica.Function) {
	t.Helper()
	s := replica.NewSet(loadreport.NewTracker())
	s.Apply(rec, defaultSpec())
	f, ok := s.Get("fib")
	if !ok {
		t.Fatal("Get(fib) found nothing, want the applied function")
	}
	return s, f
}

// openCallsOnDrainingReplicas returns the number of open calls on each draining replica.
func openCallsOnDrainingReplicas(f *replica.Function) map[string]int {
	counts := map[string]int{}
	for _, d := range f.DrainingReplicas() {
		counts[d.Replica] = int(d.Open)
	}
	return counts
}

func expectUsable(t *testing.T, f *replica.Function, when string, want int) {
	t.Helper()
	if got := len(f.UsableReplicas()); got != want {
		t.Fatalf("usable replicas %s = %d, want %d", when, got, want)
	}
}

// A lease is one call's claim on a replica. Six open leases on three ready replicas must be spread as two per
// replica.
func TestLeasesAreSpreadEvenly(t *testing.T) {
	t.Parallel()
	_, f := newSet(t,
		newRecord(1, 1, newReplica(1, ready), newReplica(2, ready), newReplica(3, ready), newReplica(4, pending)))
	got := map[string]int{}
	for range 6 {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatalf("TryLeaseReplica() = false after the calls %v, want 6 leases", got)
		}
		got[lease.Name]++
	}
	if want := map[string]int{"fn-fib-1": 2, "fn-fib-2": 2, "fn-fib-3": 2}; !maps.Equal(got, want) {
		t.Errorf("distribution of 6 calls = %v, want %v", got, want)
	}
	busy := f.BusyReplicas()
	if len(busy) != 3 {
		t.Fatalf("BusyReplicas() = %v, want 3 of them", busy)
	}
	if got := busy[0].GetOpen(); got != 2 {
		t.Errorf("open calls of the first busy replica = %d, want 2", got)
	}
}

// With 100 concurrent leases per replica, each gets 50 to 150. With 20 replicas, the load balancer compares
// two random ones instead of all.
func TestConcurrentReservationsAreSpread(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 20} {
		var replicas []*wire.Replica
		for i := range n {
			replicas = append(replicas, newReplica(i+1, ready))
		}
		_, f := newSet(t, newRecord(1, 1, replicas...))
		var mu sync.Mutex
		got := map[string]int{}
		var callers sync.WaitGroup
		for range 100 * n {
			callers.Go(func() {
				lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
				if !ok {
					t.Errorf("TryLeaseReplica() among %d replicas = false, want true", n)
					return
				}
				mu.Lock()
				got[lease.Name]++
				mu.Unlock()
			})
		}
		callers.Wait()
		for name, count := range got {
			if count < 50 || count > 150 {
				t.Errorf("calls to %s among %d replicas = %d, want 50 to 150", name, n, count)
			}
		}
		if len(got) != n {
			t.Errorf("%d replicas were used, want all %d", len(got), n)
		}
	}
}

func TestUsabilityFollowsReplicaState(t *testing.T) {
	t.Parallel()
	noLongerReady := newReplica(6, starting)
	noLongerReady.WasReady = true
	noPort := newReplica(7, ready)
	noPort.Ports = nil
	_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, starting), newReplica(3, draining),
		newReplica(4, gone), newReplica(5, pending), noLongerReady, noPort))
	var names []string
	for _, r := range f.UsableReplicas() {
		names = append(names, r.Name)
	}
	if !slices.Equal(names, []string{"fn-fib-1"}) {
		t.Errorf("UsableReplicas() = %v, want [fn-fib-1]", names)
	}
	for _, r := range f.Replicas() {
		if want := r.Name == "fn-fib-2"; r.NeedsProbe() != want {
			t.Errorf("%s: NeedsProbe = %v, want %v", r.Name, r.NeedsProbe(), want)
		}
	}
	if _, ok := f.TryLeaseNamedReplica("fn-fib-3", loadreport.Delivery); ok {
		t.Error("TryLeaseNamedReplica() of a draining replica = true, want false")
	}
	if _, ok := f.TryLeaseNamedReplica("fn-fib-9", loadreport.Delivery); ok {
		t.Error("TryLeaseNamedReplica() of an unknown replica = true, want false")
	}
	if _, ok := f.TryLeaseReplica(loadreport.Sync, func(r *replica.Replica) bool { return true }); ok {
		t.Error("TryLeaseReplica() after every replica was tried = true, want false")
	}
}

func TestEdgeProbeAppliesOnlyUntilFirstReady(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, starting)))
	notifications := 0
	s.OnAvailable = func(*replica.Function) { notifications++ }
	r := f.Replicas()[0]
	for _, want := range []int32{1, 2, 0} {
		if openProbes := r.BeginProbe(2); openProbes != want {
			t.Fatalf("BeginProbe(2) = %d, want %d", openProbes, want)
		}
	}
	r.EndProbe(f, false)
	expectUsable(t, f, "after a failed probe", 0)
	if notifications != 0 {
		t.Fatalf("OnAvailable was called %d times after a failed probe, want 0", notifications)
	}
	r.EndProbe(f, true)
	expectUsable(t, f, "after a successful probe", 1)
	if notifications != 1 {
		t.Fatalf("OnAvailable was called %d times after a successful probe, want 1", notifications)
	}
	s.Apply(newRecord(1, 2, newReplica(1, starting)), defaultSpec()) // the orchestrator lags behind: still usable
	expectUsable(t, f, "after a record that lags behind the probe", 1)
	s.Apply(newRecord(1, 3, newReplica(1, ready)), defaultSpec())
	s.Apply(newRecord(1, 4, newReplica(1, starting)), defaultSpec()) // after Ready, only the orchestrator decides
	expectUsable(t, f, "after the replica became unready", 0)
	restarted := newReplica(1, starting)
	restarted.Instance = "life-1b"
	s.Apply(newRecord(1, 5, restarted), defaultSpec())
	expectUsable(t, f, "after a restart", 0)
	if !f.Replicas()[0].NeedsProbe() {
		t.Fatal("NeedsProbe() after a restart = false, want true")
	}
}

func TestWarmupLimitEndsAfterTenResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testWarmupLimitEndsAfterTenResponses) // the clock stands still, so only responses end the warm-up
}

func testWarmupLimitEndsAfterTenResponses(t *testing.T) {
	s, f := newSet(t, newRecord(1, 1))
	spec := defaultSpec()
	spec.NumberParallelRequestPerPod = 2
	s.Apply(newRecord(1, 2, newReplica(1, ready)), spec)
	var leases []*replica.Lease
	for range 2 {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatalf("a just-woken replica took %d calls, want 2", len(leases))
		}
		leases = append(leases, lease)
	}
	if _, ok := f.TryLeaseReplica(loadreport.Sync, nil); ok {
		t.Fatal("a third call went to a just-woken replica that may have two")
	}
	if d, ok := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Delivery); !ok {
		t.Fatal("a delivery got no lease, want it exempt from the warm-up limit")
	} else {
		d.End()
	}
	leases[0].End()
	for range 10 {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatal("TryLeaseReplica() after a call ended = false, want true")
		}
		lease.MarkResponded()
		lease.End()
	}
	for range 20 {
		if _, ok := f.TryLeaseReplica(loadreport.Sync, nil); !ok {
			t.Fatal("TryLeaseReplica() after ten responses = false, want the warm-up limit lifted")
		}
	}
}

func TestFailedDialMakesOtherReplicasPreferred(t *testing.T) {
	t.Parallel()
	_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
	failedLease, _ := f.TryLeaseReplica(loadreport.Sync, nil)
	failedLease.MarkDialFailed(true)
	failedLease.End()
	for range 5 {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatal("TryLeaseReplica() = false, want the reachable replica")
		}
		if lease.Name == failedLease.Name {
			t.Fatalf("the call went to the unreachable %s, want the other replica", lease.Name)
		}
	}
}

// A hint is a scaler's announcement of a replica that is not in the function table yet.
func TestHintLastsUntilRecordOrNewEpoch(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(3, 1))
	s.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(1, ready)})
	expectUsable(t, f, "after a hint", 1)
	if !f.UsableReplicas()[0].IsHinted {
		t.Fatal("IsHinted before a record lists the replica = false, want true")
	}
	s.Apply(newRecord(3, 2), defaultSpec()) // same epoch, and the replica is not listed yet
	expectUsable(t, f, "after a record of the hint's epoch", 1)
	s.Apply(newRecord(3, 3, newReplica(1, starting)), defaultSpec())
	if got := len(f.Replicas()); got != 1 {
		t.Fatalf("replicas after a record lists the hinted one = %d, want 1", got)
	}
	if f.Replicas()[0].IsHinted {
		t.Fatal("IsHinted after a record lists the replica = true, want false")
	}
	s.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(2, ready)})
	s.Apply(newRecord(4, 1), defaultSpec())
	if got := len(f.Replicas()); got != 0 {
		t.Fatalf("replicas after a hint and an empty record of a new epoch = %d, want 0", got)
	}
	s.AddHint(&wire.ReplicaHint{Function: "other", Replica: newReplica(2, ready)})
	if _, ok := s.Get("other"); ok {
		t.Fatal("a hint for an unknown function created it, want the hint ignored")
	}
}

// Hints may arrive late, twice or out of order. One for a removed replica would send calls to a dead address
// for half a minute.
func TestStaleHintIsIgnored(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(3, 1, newReplica(1, ready)))
	s.Apply(newRecord(3, 2), defaultSpec())
	s.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(1, ready)})
	if got := len(f.Replicas()); got != 0 {
		t.Fatalf("replicas after a hint for one that has gone = %d, want 0", got)
	}
	s.Apply(newRecord(3, 3, newReplica(1, ready)), defaultSpec())
	expectUsable(t, f, "after a record lists the replica again", 1)
	// A hint for a replica that was never in a record is dropped when a connection is refused.
	s.Apply(newRecord(3, 4), defaultSpec())
	s.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(2, ready)})
	lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
	if !ok {
		t.Fatal("TryLeaseReplica() = false, want the hinted replica")
	}
	lease.MarkDialFailed(false)
	expectUsable(t, f, "after a dial to the hinted one timed out", 1)
	lease.MarkDialFailed(true)
	lease.End()
	if got := len(f.Replicas()); got != 0 {
		t.Fatalf("replicas after the hinted one refused a connection = %d, want 0", got)
	}
}

// Draining is safe only if no call begins on a replica after a report of zero open calls, however the two
// race.
func TestNoCallBeginsAfterADrainingReplicaReportedZero(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
	stop := make(chan struct{})
	var callers sync.WaitGroup
	var mu sync.Mutex // guards reportedZero
	reportedZero := map[string]bool{}
	for range 4 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				mu.Lock()
				reportedZeroBefore := reportedZero["fn-fib-1"]
				mu.Unlock()
				lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
				if !ok {
					continue
				}
				if reportedZeroBefore && lease.Name == "fn-fib-1" {
					mu.Lock()
					reportedZeroAfter := reportedZero["fn-fib-1"]
					mu.Unlock()
					if reportedZeroAfter {
						t.Error("a call began on a replica that had reported zero")
					}
				}
				lease.End()
			}
		})
	}
	for seq := uint64(2); seq < 400; seq += 2 {
		s.Apply(newRecord(1, seq, newReplica(1, draining), newReplica(2, ready)), defaultSpec())
		err := testkit.Await(t.Context(), 5*time.Second, 0, func() error {
			if n := openCallsOnDrainingReplicas(f)["fn-fib-1"]; n != 0 {
				return fmt.Errorf("%d calls are open, want 0", n)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("the draining replica never got empty: %v", err)
		}
		mu.Lock()
		reportedZero["fn-fib-1"] = true
		mu.Unlock()
		for range 50 {
			if n := openCallsOnDrainingReplicas(f)["fn-fib-1"]; n > 4 {
				t.Errorf("open calls after the replica reported zero = %d, want at most 4", n)
			}
		}
		mu.Lock()
		reportedZero["fn-fib-1"] = false
		mu.Unlock()
		s.Apply(newRecord(1, seq+1, newReplica(1, ready), newReplica(2, ready)), defaultSpec())
	}
	close(stop)
	callers.Wait()
}

func TestOpenCallsSurviveReplicaReappearingAsDraining(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
	lease, _ := f.TryLeaseReplica(loadreport.Sync, nil)
	s.Apply(newRecord(2, 1), defaultSpec())
	s.Apply(newRecord(2, 2, newReplica(1, draining)), defaultSpec())
	if got := openCallsOnDrainingReplicas(f)["fn-fib-1"]; got != 1 {
		t.Errorf("open calls after the replica left the record and returned = %d, want 1", got)
	}
	lease.End()
	if got := openCallsOnDrainingReplicas(f)["fn-fib-1"]; got != 0 {
		t.Errorf("open calls after the call ended = %d, want 0", got)
	}
}

func TestTrustedAddressesFollowFunctionTable(t *testing.T) {
	t.Parallel()
	s, _ := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, starting)))
	checkTrust := func(who, addr string, want bool) {
		t.Helper()
		if got := s.Trusts(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: Trusts(%s) = %t, want %t", who, addr, got, want)
		}
	}
	checkTrust("ready replica", "10.0.0.1", true)
	checkTrust("starting replica", "10.0.0.2", true)
	checkTrust("unknown address", "10.0.0.12", false)
	checkTrust("IPv4-mapped address of a replica", "::ffff:10.0.0.1", true)
	untrusted := defaultSpec()
	untrusted.DefaultTrust = function.Untrusted
	s.Apply(newRecord(1, 2, newReplica(1, ready)), untrusted)
	checkTrust("replica of an untrusted function", "10.0.0.1", false)
	checkTrust("removed replica", "10.0.0.2", false)
	s.Apply(newRecord(1, 3, newReplica(1, ready)), defaultSpec())
	s.Apply(&wire.FunctionRecord{Name: "fib", Version: &wire.Version{Epoch: 1, Seq: 4}, Deleted: true}, nil)
	checkTrust("replica of a deleted function", "10.0.0.1", false)
	if _, ok := s.Get("fib"); ok {
		t.Error("Get(fib) found the deleted function, want nothing")
	}
	if got := len(s.All()); got != 0 {
		t.Errorf("functions after the deletion = %d, want 0", got)
	}
}

func TestHostNamesBelongToOneFunction(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	var seq uint64
	applyHosts := func(name string, hosts ...string) {
		seq++
		spec := defaultSpec()
		spec.Hosts = hosts
		s.Apply(&wire.FunctionRecord{Name: name, Version: &wire.Version{Epoch: 1, Seq: seq}}, spec)
	}
	checkOwner := func(host, name string) {
		t.Helper()
		got, ok := s.FunctionNameForHost(host, "/")
		if got != name {
			t.Errorf("FunctionNameForHost(%q) = %q, want %q", host, got, name)
		}
		if want := name != ""; ok != want {
			t.Errorf("FunctionNameForHost(%q) knows the host = %t, want %t", host, ok, want)
		}
	}
	checkOwner("app.example", "")
	applyHosts("b", "app.example", "b.example")
	applyHosts("c", "app.example")
	checkOwner("app.example", "b")
	checkOwner("APP.example.:8080", "b")
	checkOwner("other.example", "")
	applyHosts("all", "*.example")
	applyHosts("shops", "*.shop.example", "*.example")
	checkOwner("other.example", "all")
	checkOwner("app.example", "b")
	checkOwner("a.b.SHOP.example:80", "shops")
	checkOwner("shop.example", "all")
	checkOwner(".example", "")
	checkOwner("example", "")
	applyHosts("all")
	applyHosts("shops")
	checkOwner("other.example", "")
	checkOwner("[::1]:80", "")
	applyHosts("a", "app.example")
	checkOwner("app.example", "a") // the first by name
	applyHosts("a")
	checkOwner("app.example", "b")
	seq++
	s.Apply(&wire.FunctionRecord{Name: "b", Version: &wire.Version{Epoch: 1, Seq: seq}, Deleted: true}, nil)
	checkOwner("app.example", "c")
	checkOwner("b.example", "")
}

func TestDrainOfReplicaWithoutPortIsAcknowledged(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	s.Apply(&wire.FunctionRecord{
		Name:    "worker",
		Version: &wire.Version{Seq: 7},
		Replicas: []*wire.Replica{
			{Name: "worker-0", State: wire.ReplicaState_REPLICA_STATE_DRAINING},
		},
	}, defaultSpec())
	f, _ := s.Get("worker")
	reports := f.DrainingReplicas()
	if len(reports) != 1 {
		t.Fatalf("DrainingReplicas() = %v, want one report", reports)
	}
	if got := reports[0].GetVersion().GetSeq(); got != 7 {
		t.Errorf("version of the report = %d, want 7", got)
	}
}
