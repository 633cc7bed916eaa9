package replica_test

import (
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// An address identifies a caller only if it belongs exclusively to one live replica, and the resulting trust
// is limited to that replica's namespace.
func TestCallerIsIdentifiedByAddress(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	applyFunction := func(name, namespace string, trustsOtherNamespaces bool, replicas ...*wire.Replica) {
		s.Apply(&wire.FunctionRecord{
			Name:                  name,
			Namespace:             namespace,
			Version:               &wire.Version{Epoch: 1, Seq: 1},
			Replicas:              replicas,
			TrustsOtherNamespaces: trustsOtherNamespaces,
		}, &function.Specification{})
	}
	hostNetworkReplica, goneReplica := newReplica(2, ready), newReplica(3, wire.ReplicaState_REPLICA_STATE_GONE)
	hostNetworkReplica.SharedAddress = true
	applyFunction("mine", "team-a", false, newReplica(1, ready), hostNetworkReplica, goneReplica)
	applyFunction("friend", "team-a", false)
	applyFunction("other", "team-b", false, newReplica(4, ready))
	applyFunction("open", "team-b", true)
	applyFunction("job/report", "team-a", false, newReplica(5, ready))
	applyFunction("job/over", "team-a", false, newReplica(6, ready))
	s.Apply(&wire.FunctionRecord{Name: "job/over", Deleted: true, Version: &wire.Version{Epoch: 1, Seq: 2}}, nil)
	for _, c := range []struct {
		address, function               string
		wantTrusted, wantEventsAccepted bool
	}{
		{"10.0.0.1", "friend", true, true},
		{"::ffff:10.0.0.1", "friend", true, true},
		{"10.0.0.1", "other", false, false}, // a function's events stay in its namespace
		{"10.0.0.1", "open", true, true},
		{"10.0.0.2", "friend", false, true}, // a node's address is shared
		{"10.0.0.3", "friend", false, true}, // a gone pod's address may have been reassigned
		{"10.0.0.5", "friend", true, true},  // a job run is treated like a function in its namespace
		{"10.0.0.5", "other", false, false},
		{"10.0.0.6", "friend", false, true}, // the job was deleted
		{"203.0.113.9", "friend", false, true},
		{"203.0.113.9", "other", false, true},
	} {
		f, ok := s.Get(c.function)
		if !ok {
			t.Fatalf("Get(%q) found nothing, want the function", c.function)
		}
		addr := netip.MustParseAddr(c.address)
		if got := f.Trusts(addr); got != c.wantTrusted {
			t.Errorf("%s: Trusts(%s) = %t, want %t", c.function, c.address, got, c.wantTrusted)
		}
		if got := f.AcceptsEventsFrom(addr); got != c.wantEventsAccepted {
			t.Errorf("%s: AcceptsEventsFrom(%s) = %t, want %t", c.function, c.address, got, c.wantEventsAccepted)
		}
	}
}

func TestAddressOfSeveralReplicasIsTrustedUntilTheLastIsGone(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	addr := netip.MustParseAddr("192.0.2.1")
	for i, step := range []struct {
		function    string
		replicas    int
		wantTrusted bool
	}{{"a", 3, true}, {"b", 2, true}, {"a", 1, true}, {"a", 0, true}, {"b", 3, true}, {"b", 0, false}} {
		record := &wire.FunctionRecord{Name: step.function, Version: &wire.Version{Epoch: 1, Seq: uint64(i + 1)}}
		for n := range step.replicas {
			r := newReplica(n, ready)
			r.Host = addr.String()
			record.Replicas = append(record.Replicas, r)
		}
		s.Apply(record, &function.Specification{})
		if got := s.Trusts(addr); got != step.wantTrusted {
			t.Errorf("Trusts() after %s was scaled to %d = %t, want %t", step.function, step.replicas, got, step.wantTrusted)
		}
	}
}

func TestLocalProcessDoesNotOwnLoopback(t *testing.T) {
	t.Parallel()
	s := replica.NewSet(loadreport.NewTracker())
	for i, host := range []string{"127.0.0.1", "127.0.0.2", "::1"} {
		r := newReplica(i, ready)
		r.Host = host
		record := &wire.FunctionRecord{Name: "a", Version: &wire.Version{Epoch: 1, Seq: uint64(i + 1)}}
		record.Replicas = append(record.Replicas, r)
		s.Apply(record, &function.Specification{})
		if s.Trusts(netip.MustParseAddr(host)) {
			t.Errorf("Trusts(%s) = true, want false, because every program of the machine has that address", host)
		}
	}
}
