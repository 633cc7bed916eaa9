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
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRecordConvertsReplicas(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	none := func(string, string) bool { return false }
	replica := func(phase orchestrator.Phase) orchestrator.Replica {
		return orchestrator.Replica{
			Name: "r", Instance: "1", Host: "10.0.0.1", Ports: []uint32{80, 81}, Phase: phase, Health: &function.Health{},
		}
	}
	tests := map[string]struct {
		spec     func(*function.Specification)
		replica  orchestrator.Replica
		draining func(string, string) bool
		want     *wire.Replica
	}{
		"ready": {replica: replica(orchestrator.Ready), want: &wire.Replica{
			State: wire.ReplicaState_REPLICA_STATE_READY, Ports: []uint32{80, 81},
			Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
		}},
		"starting with a health path": {
			replica: func() orchestrator.Replica {
				r := replica(orchestrator.Starting)
				r.Health = &function.Health{Path: "/health"}
				return r
			}(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_HTTP, Path: "/health"},
			},
		},
		"no early probe when the function says so": {
			spec: func(s *function.Specification) { s.ProbeEarly = false },
			replica: func() orchestrator.Replica {
				r := replica(orchestrator.Starting)
				r.Health = &function.Health{Path: "/health"}
				return r
			}(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE},
			},
		},
		"no early probe when an edge could not repeat it": {
			replica: func() orchestrator.Replica { r := replica(orchestrator.Starting); r.Health = nil; return r }(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE},
			},
		},
		"not ready any more": {
			replica: func() orchestrator.Replica { r := replica(orchestrator.NotReady); r.WasReady = true; return r }(),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_STARTING, WasReady: true, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"the configured port comes first": {
			spec: func(s *function.Specification) { s.Port = 81 }, replica: replica(orchestrator.Ready),
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_READY, Ports: []uint32{81, 80},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"draining": {
			replica:  replica(orchestrator.Ready),
			draining: func(name, instance string) bool { return name == "r" && instance == "1" },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_DRAINING, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"another incarnation of a draining replica": {
			replica:  replica(orchestrator.Ready),
			draining: func(name, instance string) bool { return name == "r" && instance == "0" },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_READY, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
		"a terminated replica is never draining": {
			replica: replica(orchestrator.Gone), draining: func(string, string) bool { return true },
			want: &wire.Replica{
				State: wire.ReplicaState_REPLICA_STATE_GONE, Ports: []uint32{80, 81},
				Probe: &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP},
			},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			caseSpec := spec
			if test.spec != nil {
				test.spec(&caseSpec)
			}
			draining := none
			if test.draining != nil {
				draining = test.draining
			}
			f := &workload.Function{
				Spec:     &caseSpec,
				Workload: orchestrator.Workload{Name: "f", Kind: "Deployment", Replicas: []orchestrator.Replica{test.replica}},
			}
			got := publisher.BuildRecord(f, 1, "because", nil, draining).GetReplicas()[0]
			test.want.Name, test.want.Instance, test.want.Host = "r", "1", "10.0.0.1"
			if !proto.Equal(got, test.want) {
				t.Errorf("got  %v\nwant %v", got, test.want)
			}
		})
	}
}

func newRecord(name string, wanted int32) *wire.FunctionRecord {
	return &wire.FunctionRecord{Name: name, Wanted: wanted}
}

// pull copies everything newer than a version into a table, as a receiver does.
func pull(t *testing.T, c *publisher.Publisher, into *table.Table, since *wire.Version) (*wire.TableDigest, bool) {
	t.Helper()
	pages, err := c.Pages(since)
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
		into.ReplaceAll(records, digest.GetVersion())
	} else {
		for _, r := range records {
			into.Apply(r)
		}
	}
	return digest, full
}

func TestVersionsGrowOnlyWithChanges(t *testing.T) {
	t.Parallel()
	c := publisher.New("scaler-0", "here:1")
	if c.Digest() != nil {
		t.Error("got a digest before the first term")
	}
	if _, err := c.Pages(nil); err == nil {
		t.Error("it can be pulled before the first term")
	}
	c.BeginTerm(5)
	a, changed := c.Set(newRecord("a", 1))
	if !changed || a.GetVersion().GetEpoch() != 5 || a.GetVersion().GetSeq() != 1 {
		t.Errorf("%v, %v", a, changed)
	}
	if again, changed := c.Set(newRecord("a", 1)); changed || again.GetVersion().GetSeq() != 1 {
		t.Errorf("the same again: %v, %v", again, changed)
	}
	if b, _ := c.Set(newRecord("b", 1)); b.GetVersion().GetSeq() != 2 {
		t.Errorf("seq counts over all records: %v", b)
	}
	if a, changed := c.Set(newRecord("a", 2)); !changed || a.GetVersion().GetSeq() != 3 {
		t.Errorf("%v, %v", a, changed)
	}
	c.BeginTerm(6)
	if a, changed := c.Set(newRecord("a", 2)); !changed || a.GetVersion().GetEpoch() != 6 {
		t.Errorf("a new term must republish every record: %v, %v", a, changed)
	}
	c.EndTerm()
	if c.Digest() != nil {
		t.Error("got a digest after the term")
	}
}

func TestPulledTableMatchesDigest(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	c := publisher.New("scaler-0", "here:1")
	c.BeginTerm(5)
	for _, name := range []string{"a", "b", "c"} {
		c.Set(newRecord(name, 1))
	}
	receiver := table.New()
	digest, full := pull(t, c, receiver, nil)
	if !full || !receiver.Matches(c.Digest()) || digest.GetLeader() != "scaler-0" || digest.GetLeaderApi() != "here:1" {
		t.Errorf("first pull: full %v, digest %v", full, digest)
	}
	since := receiver.Digest().GetVersion()
	c.Set(newRecord("b", 2))
	if gone := c.Delete(now, "c"); !gone.GetDeleted() {
		t.Errorf("deletion: %v", gone)
	}
	if c.Delete(now, "c") != nil {
		t.Error("deleted twice")
	}
	if _, full := pull(t, c, receiver, since); full || !receiver.Matches(c.Digest()) {
		t.Errorf("incremental pull: full %v, %v, want %v", full, receiver.Digest(), c.Digest())
	}
	var names []string
	for _, e := range receiver.All() {
		names = append(names, e.Record.GetName())
	}
	if !slices.Equal(names, []string{"a", "b"}) {
		t.Errorf("names %v", names)
	}
	c.BeginTerm(9) // a new term without b
	c.Set(newRecord("a", 1))
	if _, full := pull(t, c, receiver, receiver.Digest().GetVersion()); !full || !receiver.Matches(c.Digest()) {
		t.Errorf("pull over a change of epoch: full %v, %v, want %v", full, receiver.Digest(), c.Digest())
	}
	if _, ok := receiver.Get("b"); ok {
		t.Error("a record unknown to the new leader survived")
	}
}

func TestAnEmptyTableHasAnEpoch(t *testing.T) {
	t.Parallel()
	c := publisher.New("scaler-0", "here:1")
	c.BeginTerm(7)
	if digest := c.Digest(); digest.GetVersion().GetEpoch() != 7 || digest.GetCount() != 0 {
		t.Errorf("%v", digest)
	}
}

func TestRecordsNameTheNamespaceOfSlimFaas(t *testing.T) {
	t.Parallel()
	for own, want := range map[string]string{"slimfaas-system": "slimfaas-system", "": "team"} {
		p := publisher.New("s", "api")
		p.OwnNamespace, p.NamespacesTrustEachOther = own, own != ""
		p.BeginTerm(1)
		record, _ := p.Set(&wire.FunctionRecord{Name: "f", Namespace: "team"})
		if record.GetOwnNamespace() != want || record.GetTrustsOtherNamespaces() != (own != "") {
			t.Errorf("with %q: %v", own, record)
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
