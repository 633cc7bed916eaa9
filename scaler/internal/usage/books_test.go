package usage

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func words(e *wire.StatsEntry) string {
	switch what := e.GetWhat().(type) {
	case *wire.StatsEntry_Level:
		return fmt.Sprint(what.Level.GetReplicas(), " replicas")
	case *wire.StatsEntry_WakeSeconds:
		return fmt.Sprint("woke in ", what.WakeSeconds)
	case *wire.StatsEntry_Use:
		return fmt.Sprint("uses ", what.Use.GetBytes().GetValue(), " and ", what.Use.GetMicrocores().GetValue())
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", e.GetWhat()), "*wire.StatsEntry_")
}

func TestOnlyWhatHappensIsTold(t *testing.T) {
	now := time.Unix(1e9, 0)
	set := workload.New(func() time.Time { return now }, slog.New(slog.DiscardHandler))
	var told []string
	b := &deltaReporter{view: set.View, emit: func(_ time.Time, e *wire.StatsEntry) { told = append(told, words(e)) }}
	has := func(wanted int, replicas ...orchestrator.Replica) func() {
		return func() { set.Workload(orchestrator.Workload{Key: "key", Name: "f", Wanted: wanted, Replicas: replicas}) }
	}
	uses := func(use orchestrator.Use, calls int) func() {
		return func() {
			used := orchestrator.Usage{Replicas: map[string]orchestrator.Use{"key": use}}
			b.recordUsage(now, used, map[string]demand.Load{"f": {InFlight: calls}})
		}
	}
	for _, step := range []struct {
		what string
		do   func()
		want string
	}{
		{"the term begins", has(0), "Begins, 0 replicas"},
		{"nothing changes", has(0), ""},
		{"a wake", has(1), "1 replicas"},
		{"its end", has(1, orchestrator.Replica{Phase: orchestrator.Ready}), "woke in 3"},
		{"the work of a start", uses(orchestrator.Use{Memory: 100, Cores: 1}, 0), "uses 100 and 0"},
		{"the work of a call", uses(orchestrator.Use{Memory: 200, Cores: 1}, 1), ""},
		{"a replica that waits", uses(orchestrator.Use{Memory: 400, Cores: 0.25}, 0), "uses 300 and 250000"},
		{"it goes on waiting", uses(orchestrator.Use{Memory: 500, Cores: 0.5}, 0), ""},
		{"sleep", has(0), "0 replicas, uses 500 and 500000"},
		{"a request", uses(orchestrator.Use{Memory: 7, Cores: 1, Requested: true}, 1), "uses 7 and 1000000"},
		{"the same request", uses(orchestrator.Use{Memory: 7, Cores: 1, Requested: true}, 0), ""},
		{"the queue has lost everything", b.reset, "Begins, 0 replicas"},
		{"the function goes", func() { set.Deleted("key") }, "Gone"},
		{"the term ends", func() { b.finishReport(now, true) }, "Ends"},
	} {
		now, told = now.Add(3*time.Second), nil
		step.do()
		b.reportChanges(now)
		b.finishReport(now, false)
		if got := strings.Join(told, ", "); got != step.want {
			t.Errorf("%s: %q, want %q", step.what, got, step.want)
		}
	}
}
