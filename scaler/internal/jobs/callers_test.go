package jobs

import (
	"context"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Edges hear where runs live when that changes, and once.
func TestEdgesHearWhereRunsLive(t *testing.T) {
	t.Parallel()
	var told []string
	one := &term{addresses: map[string]runAddresses{}, Controller: New(Options{
		PublishAddresses: func(_ context.Context, name, namespace string, runs []*wire.Replica) error {
			for _, run := range runs {
				namespace += " " + run.GetName() + "=" + run.GetHost()
			}
			told = append(told, name+": "+namespace)
			return nil
		},
	})}
	jobs := map[string]orchestrator.Job{"report": {Name: "report", Namespace: "shop"}}
	run := func(name, host string, phase orchestrator.RunPhase) orchestrator.Run {
		return orchestrator.Run{Name: name, Job: "report", Host: host, Phase: phase}
	}
	for i, c := range []struct {
		runs []orchestrator.Run
		want []string
	}{
		{nil, nil},
		{[]orchestrator.Run{run("a", "", orchestrator.RunPending)}, nil},
		{[]orchestrator.Run{{Name: "a", Job: "report", Arriving: true}}, []string{"report: shop a="}}, // its program may call before its address is known
		{[]orchestrator.Run{run("a", "10.0.0.1", orchestrator.RunPending)}, []string{"report: shop a=10.0.0.1"}},
		{[]orchestrator.Run{run("a", "10.0.0.1", orchestrator.RunRunning)}, nil}, // that is known
		{[]orchestrator.Run{run("a", "10.0.0.1", orchestrator.RunRunning), run("b", "10.0.0.2", orchestrator.RunRunning)}, []string{"report: shop a=10.0.0.1 b=10.0.0.2"}},
		{[]orchestrator.Run{run("a", "10.0.0.1", orchestrator.RunSucceeded), run("b", "10.0.0.2", orchestrator.RunRunning)}, []string{"report: shop b=10.0.0.2"}},
		{nil, []string{"report: "}},
		{nil, nil},
	} {
		seen := map[string]orchestrator.Run{}
		for _, r := range c.runs {
			seen[r.Name] = r
		}
		told = nil
		if err := one.publishAddresses(t.Context(), jobs, seen); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(told, c.want) {
			t.Errorf("step %d: edges heard %q, want %q", i, told, c.want)
		}
	}
}

// said is a queue that remembers which jobs it was told of.
type said struct {
	Queue
	setup *wire.JobConfigure
}

func (s *said) ChangeJobs(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
	s.setup = changes[0].GetConfigure()
	return []*wire.OpResult{{Code: wire.Code_CODE_OK}}, nil
}

// Functions of other namespaces are strangers to jobs, unless the operator says otherwise.
func TestTheQueueHearsWhetherNamespacesTrustEachOther(t *testing.T) {
	t.Parallel()
	for _, trust := range []bool{false, true} {
		queue := &said{}
		one := &term{Controller: New(Options{Queue: queue, NamespacesTrustEachOther: trust})}
		if err := one.sendConfigurations(t.Context(), 1, nil); err != nil {
			t.Fatal(err)
		}
		if queue.setup.GetNamespacesApart() == trust {
			t.Errorf("namespaces that trust each other (%v): the queue heard %v", trust, queue.setup)
		}
	}
}
