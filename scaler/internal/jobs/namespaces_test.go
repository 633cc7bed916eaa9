package jobs

import (
	"maps"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type namespacedRunner struct{ orchestrator.Runner }

func (namespacedRunner) JobScope() (own, only string) { return "sys", "" }

func TestOlderQueueNeverPassesNameToNamesake(t *testing.T) {
	t.Parallel()
	queue := &recordingQueue{}
	term := &leaderTerm{Controller: New(Options{Queue: queue, Runner: namespacedRunner{}})}
	for _, namespaces := range [][]string{{"prod", "test"}, {"dev", "prod"}, {"dev"}} {
		jobs := map[string]orchestrator.Job{}
		for _, namespace := range namespaces {
			jobs["etl."+namespace] = orchestrator.Job{Namespace: namespace}
		}
		if err := term.sendConfigurations(t.Context(), 1, jobs); err != nil {
			t.Fatal(err)
		}
		known := queue.lastConfigure.GetJobs()
		if len(known) != len(jobs)-1 || len(queue.lastConfigure.GetNamespaces().GetJobs()) != 1 ||
			(len(known) > 0 && (known[0].GetName() != "etl" || known[0].GetNamespace() != "prod")) {
			t.Errorf("%v: sent %v", namespaces, queue.lastConfigure)
		}
		run := &wire.JobRun{Job: "etl"}
		term.adoptBinding(&wire.JobWorkResponse{Runs: []*wire.JobRun{run}})
		if run.GetJob() != "etl.prod" {
			t.Errorf("%v: the stored run belongs to %s", namespaces, run.GetJob())
		}
	}
}

func TestNamesInExplanationsAndWarnings(t *testing.T) {
	t.Parallel()
	c := New(Options{Runner: namespacedRunner{}})
	for _, name := range []string{"all", "all.dev", "one.dev", "two.dev", "two.prod", "dev/a.b"} {
		c.cache.JobChanged(orchestrator.Job{Name: name, ConfigWarnings: []string{"w"}, IsIgnored: name == "dev/a.b"})
	}
	want := []string{"all.dev", "all.sys", "dev/a.b", "one", "two.dev", "two.prod"}
	if got := slices.Sorted(maps.Keys(c.ConfigWarnings())); !slices.Equal(got, want) {
		t.Errorf("warnings about %v, want %v", got, want)
	}
	jobs, _, _, _ := c.cache.snapshot()
	for name, want := range map[string]string{
		"all": "all", "all.sys": "all", "one": "one.dev", "one.sys": "", "two": "", "two.dev": "two.dev", "dev/a.b": "",
	} {
		if got := jobs[c.resolveName(jobs, name)].Name; got != want {
			t.Errorf("%s means %q, want %q", name, got, want)
		}
	}
}
