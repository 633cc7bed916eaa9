package jobs

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// queueWithOneRun is a queue with one waiting run that depends on db.
type queueWithOneRun struct{ fakeQueue }

func (*queueWithOneRun) ListJobWork(context.Context, *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	id := uuid.New()
	run := &wire.JobRun{Id: id[:], Job: "report", Request: []byte(`{"DependsOn":["db"]}`)}
	return &wire.JobWorkResponse{Runs: []*wire.JobRun{run}}, nil
}

func TestRunWaitsForDependencyInNamespaceOfJob(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var woken []string
	c := New(Options{
		Runner:               idleRunner{},
		Queue:                &queueWithOneRun{},
		PublishAddresses:     discardAddresses,
		Log:                  slog.New(slog.DiscardHandler),
		ResolveDependencies:  func(namespace string, names []string) []string { return []string{names[0] + "." + namespace} },
		IsFunctionReady:      func(name, _ string) bool { return name != "db.shop" },
		IsStartingOrHeldBack: func(string) bool { return true },
		CheckDependencies:    func([]string) error { return nil },
		DependencyWarnings:   func(string) []string { return nil },
		Wake: func(names []string) {
			woken = names
			cancel()
		},
	})
	configuration := job.Configuration{NumberParallelJob: 1, DependsOn: []string{"db"}}
	c.cache.ResetRuns([]orchestrator.Job{{Name: "report", Namespace: "shop", Configuration: configuration}}, nil)
	c.Lead(ctx, func() uint64 { return 1 })

	want := []string{"db.shop"}
	explanation, _ := c.Explain("report", "scaler-0")
	if !slices.Equal(woken, want) || !slices.Equal(explanation.UnreadyDependencies, want) || explanation.Queued != 1 {
		t.Errorf("woke %q and explained %+v, want a run that waits for db.shop", woken, explanation)
	}
}

// queueWithListedRuns is a queue with waiting runs that depend on db.
type queueWithListedRuns struct {
	fakeQueue
	ids []uuid.UUID
}

func (q *queueWithListedRuns) ListJobWork(context.Context, *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	work := &wire.JobWorkResponse{}
	for _, id := range q.ids {
		work.Runs = append(work.Runs, &wire.JobRun{Id: id[:], Job: "report", Request: []byte(`{"DependsOn":["db"]}`)})
	}
	return work, nil
}

func TestQueuedRunWaitsForDependencyThatIsRemoved(t *testing.T) {
	t.Parallel()
	early, late := uuid.New(), uuid.New()
	queue := &queueWithListedRuns{ids: []uuid.UUID{early}}
	var warnings []string // not empty while db is unknown
	c := New(Options{
		Runner:               idleRunner{},
		Queue:                queue,
		PublishAddresses:     discardAddresses,
		Log:                  slog.New(slog.DiscardHandler),
		ResolveDependencies:  func(_ string, names []string) []string { return names },
		IsFunctionReady:      func(string, string) bool { return false }, // so that no run begins
		IsStartingOrHeldBack: func(string) bool { return true },
		CheckDependencies:    func([]string) error { return nil },
		DependencyWarnings:   func(string) []string { return warnings },
		Wake:                 func([]string) {},
	})
	setDependency := func(function string) {
		configuration := job.Configuration{NumberParallelJob: 1, DependsOn: []string{function}}
		c.cache.ResetRuns([]orchestrator.Job{{Name: "report", Configuration: configuration}}, nil)
	}
	setDependency("db")
	term := c.newLeaderTerm()
	wantHeld := func(when string, want ...bool) {
		t.Helper()
		if _, err := term.reconcile(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		var got []bool
		for _, run := range c.lastPass.Load().input.Runs {
			got = append(got, run.DependencyErr != nil)
		}
		if !slices.Equal(got, want) {
			t.Errorf("runs that are held %s = %v, want %v", when, got, want)
		}
	}
	wantHeld("while db exists", false)
	warnings = []string{"unknown"}
	queue.ids = append(queue.ids, late)
	wantHeld("after its removal", true, false)
	wantHeld("in the next pass", true, false)
	warnings = nil
	wantHeld("after its return", false, false)
	warnings = []string{"unknown"}
	wantHeld("after its second removal", true, true)
	setDependency("postgres")
	wantHeld("once the job has another dependency", false, false)
}
