package publisher_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRecordConvertsReplicas(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	neverDraining := func(string, string) bool { return false }
	replica := func(phase orchestrator.Phase) orchestrator.Replica {
		return orchestrator.Replica{
			Name:           "r",
			Instance:       "1",
			Host:           "10.0.0.1",
			Ports:          []uint32{80, 81},
			Phase:          phase,
			ReadinessProbe: &function.Health{},
		}
	}
	tests := map[string]struct {
		editSpec func(*function.Specification)
		replica  orchestrator.Replica
		draining func(string, string) bool
		want     *wire.Replica
	}{
		"ready": {replica: replica(orchestrator.Ready), want: &wire.Replica{
			State: wire.ReplicaState_REPLICA_STATE_READY,
			Ports: []uint32{80, 81},
			Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
		}},
		"starting with a health path": {
			replica: func() orchestrator.Replica {
				r := replica(orchestrator.Starting)
				r.ReadinessProbe = &function.Health{Path: "/health"}
				return r
			}(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_HTTP, Path: "/health"},
			},
		},
		"no probe if ProbeEarly is off": {
			editSpec: func(s *function.Specification) { s.ProbeEarly = false },
			replica: func() orchestrator.Replica {
				r := replica(orchestrator.Starting)
				r.ReadinessProbe = &function.Health{Path: "/health"}
				return r
			}(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE},
			},
		},
		"no probe if the replica has none that an edge can send": {
			replica: func() orchestrator.Replica { r := replica(orchestrator.Starting); r.ReadinessProbe = nil; return r }(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE},
			},
		},
		"not ready any more": {
			replica: func() orchestrator.Replica { r := replica(orchestrator.NotReady); r.WasReady = true; return r }(),
			want: &wire.Replica{
				State:    wire.ReplicaState_REPLICA_STATE_STARTING,
				WasReady: true,
				Ports:    []uint32{80, 81},
				Probe:    &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"the configured port comes first": {
			editSpec: func(s *function.Specification) { s.Port = 81 }, replica: replica(orchestrator.Ready),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_READY,
				Ports: []uint32{81, 80},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"a replica that requires TLS has no port": {
			editSpec: func(s *function.Specification) { s.Port, s.RequiresTLS = 81, true },
			replica:  replica(orchestrator.Ready),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_READY,
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"draining": {
			replica:  replica(orchestrator.Ready),
			draining: func(name, instance string) bool { return name == "r" && instance == "1" },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_DRAINING,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"another incarnation of a draining replica": {
			replica:  replica(orchestrator.Ready),
			draining: func(name, instance string) bool { return name == "r" && instance == "0" },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_READY,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"a terminated replica is never draining": {
			replica: replica(orchestrator.TerminatingOrFailed), draining: func(string, string) bool { return true },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_GONE,
				Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			caseSpec := spec
			if test.editSpec != nil {
				test.editSpec(&caseSpec)
			}
			draining := neverDraining
			if test.draining != nil {
				draining = test.draining
			}
			f := &workload.Function{
				Spec:     &caseSpec,
				Workload: orchestrator.Workload{Name: "f", Kind: "Deployment", Replicas: []orchestrator.Replica{test.replica}},
			}
			got := publisher.BuildRecord(f, 1, "because", nil, draining).GetReplicas()[0]
			test.want.Name = "r"
			test.want.Instance = "1"
			test.want.Host = "10.0.0.1"
			if !proto.Equal(got, test.want) {
				t.Errorf("got  %v\nwant %v", got, test.want)
			}
		})
	}
}

func newRecord(name string, wanted int32) *wire.FunctionRecord {
	return &wire.FunctionRecord{Name: name, DesiredReplicas: wanted}
}

// pull copies everything newer than a version into a table, as a receiver does.
func pull(
	t *testing.T, p *publisher.Publisher, receiver *functiontable.Table, since *wire.Version,
) (*wire.TableDigest, bool) {
	t.Helper()
	pages, err := p.Pages(since)
	if err != nil {
		t.Fatal(err)
	}
	var digest *wire.TableDigest
	var full bool
	var records []*wire.FunctionRecord
	for page := range pages {
		if page.GetDigest() != nil {
			digest, full = page.GetDigest(), page.GetFull()
		}
		records = append(records, page.GetRecords()...)
	}
	if full {
		receiver.ReplaceAll(records, digest.GetVersion())
	} else {
		for _, r := range records {
			receiver.Apply(r)
		}
	}
	return digest, full
}

func TestVersionsGrowOnlyWithChanges(t *testing.T) {
	t.Parallel()
	p := publisher.New("scaler-0", "here:1")
	if p.Digest() != nil {
		t.Error("got a digest before the first term")
	}
	if _, err := p.Pages(nil); err == nil {
		t.Error("it can be pulled before the first term")
	}
	p.BeginTerm(5)
	a, changed := p.Set(newRecord("a", 1))
	if !changed || a.GetVersion().GetEpoch() != 5 || a.GetVersion().GetSeq() != 1 {
		t.Errorf("Set() of a new record = %v, %t, want epoch 5, sequence 1 and a change", a, changed)
	}
	if again, changed := p.Set(newRecord("a", 1)); changed || again.GetVersion().GetSeq() != 1 {
		t.Errorf("Set() of the same record = %v, %t, want sequence 1 and no change", again, changed)
	}
	if b, _ := p.Set(newRecord("b", 1)); b.GetVersion().GetSeq() != 2 {
		t.Errorf("Set() of a second record = %v, want sequence 2, counted over all records", b)
	}
	if a, changed := p.Set(newRecord("a", 2)); !changed || a.GetVersion().GetSeq() != 3 {
		t.Errorf("Set() of a changed record = %v, %t, want sequence 3 and a change", a, changed)
	}
	p.BeginTerm(6)
	if a, changed := p.Set(newRecord("a", 2)); !changed || a.GetVersion().GetEpoch() != 6 {
		t.Errorf("a new term must republish every record: %v, %v", a, changed)
	}
	p.EndTerm()
	if p.Digest() != nil {
		t.Error("got a digest after the term")
	}
}

func TestPulledTableMatchesDigest(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	p := publisher.New("scaler-0", "here:1")
	p.BeginTerm(5)
	for _, name := range []string{"a", "b", "c"} {
		p.Set(newRecord(name, 1))
	}
	p.MarkComplete()
	receiver := functiontable.New()
	digest, full := pull(t, p, receiver, nil)
	if !full || !receiver.Matches(p.Digest()) || digest.GetLeader() != "scaler-0" || digest.GetLeaderApi() != "here:1" {
		t.Errorf("first pull: full %v, digest %v", full, digest)
	}
	since := receiver.Digest().GetVersion()
	p.Set(newRecord("b", 2))
	if tombstone := p.Delete(now, "c"); !tombstone.GetDeleted() {
		t.Errorf("Delete(c) = %v, want a record marked as deleted", tombstone)
	}
	if p.Delete(now, "c") != nil {
		t.Error("deleted twice")
	}
	if _, full := pull(t, p, receiver, since); full || !receiver.Matches(p.Digest()) {
		t.Errorf("incremental pull: full %v, %v, want %v", full, receiver.Digest(), p.Digest())
	}
	var names []string
	for _, e := range receiver.All() {
		names = append(names, e.Record.GetName())
	}
	if !slices.Equal(names, []string{"a", "b"}) {
		t.Errorf("names of the records = %v, want a and b", names)
	}
	p.BeginTerm(9) // a new term without b
	p.Set(newRecord("a", 1))
	if _, err := p.Pages(nil); err == nil {
		t.Error("a table can be pulled while it is being built")
	}
	p.MarkComplete()
	if _, full := pull(t, p, receiver, receiver.Digest().GetVersion()); !full || !receiver.Matches(p.Digest()) {
		t.Errorf("pull over a change of epoch: full %v, %v, want %v", full, receiver.Digest(), p.Digest())
	}
	if _, ok := receiver.Get("b"); ok {
		t.Error("a record unknown to the new leader survived")
	}
}

func TestAnEmptyTableHasAnEpoch(t *testing.T) {
	t.Parallel()
	p := publisher.New("scaler-0", "here:1")
	p.BeginTerm(7)
	if digest := p.Digest(); digest.GetVersion().GetEpoch() != 7 || digest.GetCount() != 0 {
		t.Errorf("Digest() = %v, want epoch 7 and no records", digest)
	}
}

func TestRecordsNameTheNamespaceOfSlimFaas(t *testing.T) {
	t.Parallel()
	for ownNamespace, want := range map[string]string{"slimfaas-system": "slimfaas-system", "": "team"} {
		p := publisher.New("s", "api")
		p.OwnNamespace = ownNamespace
		p.NamespacesTrustEachOther = ownNamespace != ""
		p.BeginTerm(1)
		record, _ := p.Set(&wire.FunctionRecord{Name: "f", Namespace: "team"})
		if got := record.GetOwnNamespace(); got != want {
			t.Errorf("own namespace %q: OwnNamespace = %v, want %v", ownNamespace, got, want)
		}
		if got, wantTrust := record.GetTrustsOtherNamespaces(), ownNamespace != ""; got != wantTrust {
			t.Errorf("own namespace %q: TrustsOtherNamespaces = %t, want %t", ownNamespace, got, wantTrust)
		}
	}
}

func TestRecordsNameTheirKubernetesWorkload(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		watched          []string
		name, kind, want string
	}{
		{nil, "api", "Deployment", ""},
		{[]string{"shop"}, "api", "Deployment", "api.shop"},
		{[]string{"shop"}, "api.shop", "Deployment", "api.shop.shop"},
		{[]string{"shop", "blog"}, "api.shop", "StatefulSet", "api.shop"},
		{[]string{"*"}, "api.shop", "Deployment", "api.shop"},
		{[]string{"shop"}, "api", wire.KindWorker, ""},
		{[]string{"shop"}, "job/api", "Job", ""},
	} {
		p := publisher.New("s", "api")
		p.WatchedNamespaces = c.watched
		p.BeginTerm(1)
		record, _ := p.Set(&wire.FunctionRecord{Name: c.name, Namespace: "shop", Kind: c.kind})
		if record.GetWorkload() != c.want || len(p.Digest().GetNamespaces()) != len(c.watched) {
			t.Errorf("%+v: got %v and %v", c, record, p.Digest())
		}
	}
}
