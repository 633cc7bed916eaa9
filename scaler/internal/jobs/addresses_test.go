package jobs

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunAddressesArePublishedOnChange(t *testing.T) {
	t.Parallel()
	var published []string
	term := &leaderTerm{
		publishedAddresses: map[string]runAddresses{},
		Controller: New(Options{
			PublishAddresses: func(_ context.Context, name, namespace string, runs []*wire.Replica) error {
				for _, run := range runs {
					namespace += " " + run.GetName() + "=" + run.GetHost()
				}
				published = append(published, name+": "+namespace)
				return nil
			},
		}),
	}
	jobs := map[string]orchestrator.Job{"report": {Name: "report", Namespace: "shop"}}
	newRun := func(name, host string, phase orchestrator.RunPhase) orchestrator.Run {
		return orchestrator.Run{Name: name, Job: "report", Host: host, Phase: phase}
	}
	for i, c := range []struct {
		runs []orchestrator.Run
		want []string
	}{
		{nil, nil},
		{[]orchestrator.Run{newRun("a", "", orchestrator.RunPending)}, nil},
		// A run may make calls before its address is known.
		{[]orchestrator.Run{{Name: "a", Job: "report", AddressPending: true}}, []string{"report: shop a="}},
		{[]orchestrator.Run{newRun("a", "10.0.0.1", orchestrator.RunPending)}, []string{"report: shop a=10.0.0.1"}},
		{[]orchestrator.Run{newRun("a", "10.0.0.1", orchestrator.RunRunning)}, nil}, // unchanged
		{[]orchestrator.Run{
			newRun("a", "10.0.0.1", orchestrator.RunRunning), newRun("b", "10.0.0.2", orchestrator.RunRunning),
		}, []string{"report: shop a=10.0.0.1 b=10.0.0.2"}},
		{[]orchestrator.Run{
			newRun("a", "10.0.0.1", orchestrator.RunSucceeded), newRun("b", "10.0.0.2", orchestrator.RunRunning),
		}, []string{"report: shop b=10.0.0.2"}},
		{nil, []string{"report: "}},
		{nil, nil},
	} {
		observedRuns := map[string]orchestrator.Run{}
		for _, r := range c.runs {
			observedRuns[r.Name] = r
		}
		published = nil
		if err := term.publishAddresses(t.Context(), jobs, observedRuns); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(published, c.want) {
			t.Errorf("step %d: published %q, want %q", i, published, c.want)
		}
	}
}

func TestRunKeepsItsAddressUntilItExits(t *testing.T) {
	t.Parallel()
	term := &leaderTerm{publishedAddresses: map[string]runAddresses{"removed": {namespace: "shop"}}}
	identity := &orchestrator.Identity{Addresses: []orchestrator.OwnAddress{{IP: "10.0.0.1"}}}
	got := term.addressesByJob(nil, map[string]orchestrator.Run{
		"stopping": {Job: "removed", Phase: orchestrator.RunFailed, Identity: identity},
		"exited":   {Job: "removed", Phase: orchestrator.RunFailed, Identity: &orchestrator.Identity{}},
		"foreign":  {Job: "removed", Namespace: "other", IsDeleted: true, Identity: identity},
		"unknown":  {Job: "unknown", Phase: orchestrator.RunRunning, Identity: identity},
	})
	if len(got) != 1 || got["removed"].namespace != "shop" || len(got["removed"].runs) != 1 {
		t.Errorf("addresses: %v", got)
	}
}

// recordingQueue records the last job configuration that it received.
type recordingQueue struct {
	Queue
	lastConfigure *wire.JobConfigure
}

func (q *recordingQueue) ChangeJobs(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
	q.lastConfigure = changes[0].GetConfigure()
	return []*wire.OpResult{{Code: wire.Code_CODE_OK}}, nil
}

// Functions in other namespaces are external callers of a job, unless namespaces trust each other.
func TestConfigurationIncludesNamespaceTrust(t *testing.T) {
	t.Parallel()
	for _, trust := range []bool{false, true} {
		queue := &recordingQueue{}
		term := &leaderTerm{Controller: New(Options{Queue: queue, NamespacesTrustEachOther: trust})}
		if err := term.sendConfigurations(t.Context(), 1, nil); err != nil {
			t.Fatal(err)
		}
		if queue.lastConfigure.GetIsolatesNamespaces() == trust {
			t.Errorf("with trust=%v the queue received %v", trust, queue.lastConfigure)
		}
	}
}

func TestRunsStayInternalWhenTheLeaderChanges(t *testing.T) {
	t.Parallel()
	identity := &orchestrator.Identity{Addresses: []orchestrator.OwnAddress{{IP: "10.0.0.1"}}}
	runs := []*wire.Replica{{Name: "a", Identity: publisher.BuildIdentity(identity)}}
	p := publisher.New("scaler-1", "")
	p.BeginTerm(2)
	p.InheritJobs(time.UnixMilli(0), []*wire.FunctionRecord{
		{Name: "job/running", Namespace: "shop", Kind: publisher.KindJob, Replicas: runs},
		{Name: "job/ended", Kind: publisher.KindJob, Replicas: runs},
	})
	expiries := map[string]int64{}
	note := func(_ context.Context, name, _ string, runs []*wire.Replica) error {
		delete(expiries, name)
		for _, run := range runs {
			expiries[name] = run.GetIdentity().GetAddresses()[0].GetExpiresUnixMs()
		}
		return nil
	}
	p.MarkComplete()
	pages, _ := p.Pages(nil)
	for page := range pages {
		for _, record := range page.GetRecords() {
			_ = note(t.Context(), record.GetName()[len("job/"):], "", record.GetReplicas())
		}
	}
	if !maps.Equal(expiries, map[string]int64{"running": 10_000, "ended": 10_000}) {
		t.Errorf("in the first table: %v", expiries)
	}
	term := &leaderTerm{Controller: New(Options{PublishedJobs: p.JobNamespaces, PublishAddresses: note})}
	err := term.publishAddresses(t.Context(), nil, map[string]orchestrator.Run{"a": {Job: "running", Identity: identity}})
	if err != nil || !maps.Equal(expiries, map[string]int64{"running": 0}) {
		t.Errorf("once the runs are listed: %v, %v", expiries, err)
	}
}
