package replica_test

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const callerIP = "10.0.0.7"

var callerAddr = netip.MustParseAddr(callerIP)

// newBackend returns a set with one function, in the namespace "".
func newBackend() (*replica.Set, *replica.Function) {
	s := replica.NewSet(loadreport.NewTracker())
	s.Apply(&wire.FunctionRecord{Name: "backend"}, &function.Specification{})
	backend, _ := s.Get("backend")
	return s, backend
}

func callerRecord(state wire.ReplicaState, addresses ...*wire.OwnAddress) *wire.FunctionRecord {
	return &wire.FunctionRecord{
		Name:            "web",
		DesiredReplicas: 1,
		Replicas: []*wire.Replica{
			{Name: "web-1", State: state, Identity: &wire.Identity{Addresses: addresses, Pending: len(addresses) == 0}},
		},
	}
}

func TestIdentityDecidesTrust(t *testing.T) {
	t.Parallel()
	type record = wire.FunctionRecord
	for name, c := range map[string]struct {
		edit                   func(*record)
		trust                  function.Trust
		wantTrusted, wantRelay bool
	}{
		"on its second network": {func(*record) {}, function.Trusted, true, true},
		"stopping": {
			func(r *record) { r.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_GONE }, function.Trusted, true, true,
		},
		"of a deleted function": {func(r *record) { r.Name = "job/ns/Deployment/web" }, function.Trusted, true, true},
		"a job run":             {func(r *record) { r.Name, r.Kind = "job/report", "Job" }, function.Trusted, true, false},
		"a local process":       {func(r *record) { r.Replicas[0].Identity = nil }, function.Trusted, true, false},
		"untrusted":             {func(*record) {}, function.Untrusted, false, false},
		"in another namespace":  {func(r *record) { r.Namespace = "other" }, function.Trusted, false, false},
		"with a shared address": {func(r *record) { r.Replicas[0].SharedAddress = true }, function.Trusted, false, false},
		"with a lost address":   {func(r *record) { r.Replicas[0].Identity.Addresses = nil }, function.Trusted, false, false},
	} {
		s, backend := newBackend()
		web := callerRecord(ready, &wire.OwnAddress{Ip: "fd00::7"}, &wire.OwnAddress{Ip: callerIP})
		web.Replicas[0].Host = callerIP
		c.edit(web)
		s.Apply(web, &function.Specification{DefaultTrust: c.trust})
		if got := backend.Trusts(callerAddr); got != c.wantTrusted {
			t.Errorf("%s: Trusts() = %t, want %t", name, got, c.wantTrusted)
		}
		if got := backend.TrustsRelay(callerAddr); got != c.wantRelay {
			t.Errorf("%s: TrustsRelay() = %t, want %t", name, got, c.wantRelay)
		}
		s.Apply(&record{Name: web.GetName(), Deleted: true}, nil)
		if backend.Trusts(callerAddr) {
			t.Errorf("%s: Trusts() after the caller's deletion = true, want false", name)
		}
	}
}

func TestStoppingReplicaLosesItsAddress(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*replica.Set){
		"the grace period ends": func(*replica.Set) { time.Sleep(time.Second) },
		"an untrusted replica has it": func(s *replica.Set) {
			other := callerRecord(ready, &wire.OwnAddress{Ip: callerIP})
			other.Name = "other"
			s.Apply(other, &function.Specification{DefaultTrust: function.Untrusted})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, backend := newBackend()
			address := &wire.OwnAddress{Ip: callerIP, ExpiresUnixMs: time.Now().Add(30 * time.Second).UnixMilli()}
			s.Apply(callerRecord(wire.ReplicaState_REPLICA_STATE_GONE, address), &function.Specification{})
			time.Sleep(29 * time.Second)
			if !backend.Trusts(callerAddr) {
				t.Error("Trusts() during the grace period = false, want true")
			}
			lose(s)
			if s.Trusts(callerAddr) {
				t.Errorf("%s: Trusts() = true, want false", name)
			}
			if backend.TrustsRelay(callerAddr) {
				t.Errorf("%s: TrustsRelay() = true, want false", name)
			}
		})
	}
}

func TestUnknownAddressWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, backend := newBackend()
		s.LocalNetworks = []netip.Prefix{netip.MustParsePrefix("172.18.0.2/16")}
		expectWait := func(why, ip string, want time.Duration) {
			t.Helper()
			addr := netip.MustParseAddr(ip)
			start := time.Now()
			s.WaitForAddress(t.Context(), addr)
			if got := time.Since(start); got != want {
				t.Errorf("%s: WaitForAddress(%s) took %v, want %v", why, ip, got, want)
			}
			if got, wantTrusted := backend.Trusts(addr), ip == callerIP; got != wantTrusted {
				t.Errorf("%s: Trusts(%s) = %t, want %t", why, ip, got, wantTrusted)
			}
		}
		expectWait("nothing starts", "192.0.2.1", 0)
		expectWait("the gateway", "172.18.0.1", 0)
		expectWait("a new container", "172.18.0.9", time.Second)
		expectWait("the same container", "172.18.0.9", 0)

		const pending = wire.ReplicaState_REPLICA_STATE_PENDING
		unschedulable := callerRecord(pending)
		unschedulable.Replicas[0].Identity.Pending = false
		s.Apply(unschedulable, &function.Specification{})
		expectWait("a pod without a node", "192.0.2.1", 0)
		s.Apply(callerRecord(pending), &function.Specification{DefaultTrust: function.Untrusted})
		expectWait("an untrusted pod", "192.0.2.1", 0)

		s.Apply(callerRecord(pending), &function.Specification{})
		expectWait("a new pod", "192.0.2.1", 10*time.Second)
		s.Apply(callerRecord(pending), &function.Specification{})
		expectWait("a slow pod, and the same caller", "192.0.2.1", 0)
		expectWait("a slow pod, and a new caller", "192.0.2.2", 5*time.Second)
		time.Sleep(time.Hour)
		time.AfterFunc(time.Second, func() {
			s.Apply(callerRecord(pending, &wire.OwnAddress{Ip: callerIP}), &function.Specification{})
		})
		expectWait("the slow pod itself", callerIP, time.Second)
		expectWait("all addresses are known", "192.0.2.3", 0)
	})
}
