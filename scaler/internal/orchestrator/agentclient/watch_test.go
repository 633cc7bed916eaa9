package agentclient

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestReplicaPhaseFollowsStateAndAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, state, host string
		port              int
		wasReady          bool
		want              orchestrator.Phase
	}{
		{"starting", wire.LocalStarting, "shop", 80, false, orchestrator.Starting},
		{"starting without a host", wire.LocalStarting, "", 80, false, orchestrator.Pending},
		{"starting without a port", wire.LocalStarting, "shop", 0, false, orchestrator.Pending},
		{"starting with an invalid port", wire.LocalStarting, "shop", 65536, false, orchestrator.Pending},
		{"starting after it was ready", wire.LocalStarting, "shop", 80, true, orchestrator.NotReady},
		{"ready", wire.LocalReady, "shop", 80, false, orchestrator.Ready},
		{"ready background process", wire.LocalReady, "", 0, false, orchestrator.Ready},
		{"not ready", wire.LocalNotReady, "shop", 80, false, orchestrator.NotReady},
		{"crashed", wire.LocalBackoff, "", 0, false, orchestrator.Pending},
		{"crashed with an address", wire.LocalBackoff, "shop", 80, true, orchestrator.Pending},
		{"stopping", wire.LocalStopping, "shop", 80, true, orchestrator.TerminatingOrFailed},
		{"unknown state", "hibernating", "shop", 80, false, orchestrator.TerminatingOrFailed},
	} {
		replica := replicaFromWire(&wire.LocalReplica{State: c.state, Host: c.host, Port: c.port, WasReady: c.wasReady})
		if replica.Phase != c.want {
			t.Errorf("%s: Phase = %v, want %v", c.name, replica.Phase, c.want)
		}
	}
}

func TestOnlyExplainedBackoffIsFailureToStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state, detail string
		want          bool
	}{
		{wire.LocalBackoff, "exit status 1", true},
		{wire.LocalBackoff, "", false},
		{wire.LocalStarting, "its port is closed", false},
	} {
		if got := replicaFromWire(&wire.LocalReplica{State: c.state, Detail: c.detail}).FailsToStart; got != c.want {
			t.Errorf("FailsToStart in the state %s with the detail %q = %t, want %t", c.state, c.detail, got, c.want)
		}
	}
}

func TestUnreachableReplicaAlwaysHasIdentity(t *testing.T) {
	t.Parallel()
	known := &orchestrator.Identity{Addresses: []orchestrator.OwnAddress{{IP: "192.0.2.1"}, {IP: "192.0.2.2"}}}
	for _, c := range []struct {
		name, unreachable, addresses string
		want                         *orchestrator.Identity
	}{
		{"process", "", "", nil},
		{"container", "", "192.0.2.1 192.0.2.2", known},
		{"unreachable with addresses", "no shared network", "192.0.2.1 192.0.2.2", known},
		{"unreachable without addresses", "no shared network", "", &orchestrator.Identity{}},
	} {
		src := &wire.LocalWorkload{UnreachableReason: c.unreachable, Replicas: []wire.LocalReplica{{Addresses: c.addresses}}}
		if got := workloadFromWire(src).Replicas[0].Identity; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: Identity = %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestWorkloadListsImageOnlyIfItHasOne(t *testing.T) {
	t.Parallel()
	for image, want := range map[string][]string{"": nil, "shop:1": {"shop:1"}} {
		if got := workloadFromWire(&wire.LocalWorkload{Image: image}).Images; !slices.Equal(got, want) {
			t.Errorf("Images = %q, want %q", got, want)
		}
	}
}

// sinkLog is a sink that describes each call in one line.
type sinkLog []string

func (s *sinkLog) addf(format string, args ...any) { *s = append(*s, fmt.Sprintf(format, args...)) }

func (s *sinkLog) WorkloadChanged(w orchestrator.Workload)   { s.addf("changed %s", w.Name) }
func (s *sinkLog) WorkloadDeleted(key string)                { s.addf("deleted %s", key) }
func (s *sinkLog) ComponentChanged(c orchestrator.Component) { s.addf("component %s", c.Name) }
func (s *sinkLog) WatchLost(err error)                       { s.addf("lost: %v", err) }

func (s *sinkLog) Reset(workloads []orchestrator.Workload, components []orchestrator.Component) {
	s.addf("reset workloads=%d components=%d", len(workloads), len(components))
}

func (s *sinkLog) ResetDeletedWorkloads(workloads []orchestrator.Workload) {
	s.addf("reset deleted=%d", len(workloads))
}

func (s *sinkLog) DeletedWorkloadChanged(w orchestrator.Workload) {
	s.addf("stopping %s replicas=%d", w.Name, len(w.Replicas))
}

func TestSinkGetsSnapshotAndThenChanges(t *testing.T) {
	t.Parallel()
	shop := &wire.LocalWorkload{Name: "shop", Replicas: make([]wire.LocalReplica, 2)}
	edge := &wire.LocalComponent{Name: "edge"}
	var got sinkLog
	handler := workloadEventHandler{sink: &got}
	for _, event := range []wire.LocalEvent{
		{Type: wire.LocalEventWorkload, Workload: &wire.LocalWorkload{Name: "blog"}},
		{Type: wire.LocalEventWorkload, Workload: shop},
		{Type: wire.LocalEventComponent, Component: edge},
		{Type: wire.LocalEventDeleted, Name: "shop", Workload: shop},
		{Type: wire.LocalEventSynced},
		{Type: wire.LocalEventWorkload, Workload: shop},
		{Type: wire.LocalEventDeleted, Name: "shop", Workload: shop},
		{Type: wire.LocalEventDeleted, Name: "blog"},
		{Type: wire.LocalEventComponent, Component: edge},
	} {
		handler.handleEvent(event)
	}
	want := sinkLog{
		"reset deleted=1", "reset workloads=1 components=1",
		"changed shop", "stopping shop replicas=0",
		"stopping shop replicas=2", "deleted shop",
		"deleted blog",
		"component edge",
	}
	if !slices.Equal(got, want) {
		t.Errorf("calls of the sink = %q, want %q", got, want)
	}
}
