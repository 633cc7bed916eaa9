package process

import (
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type logWithRuns struct {
	strings.Builder

	starts *wire.RunStarts
}

func (l *logWithRuns) SetRunStarts(starts *wire.RunStarts) { l.starts = starts }

func TestCopyLogReportsRunStarts(t *testing.T) {
	t.Parallel()
	crashed := startCommand(t, "runs", "sh", "-c", "echo first; exit 1")
	waitForLog(t, crashed.Name, "exit status 1")
	p, err := testManager.Start(Spec{
		Name: crashed.Name,
		Argv: []string{"sh", "-c", "echo second; exec sleep 1000"},
		Dir:  t.TempDir(),
		Env:  os.Environ(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop(nil)
	waitForLog(t, p.Name, "second")
	var log logWithRuns
	if err := testManager.CopyLog(t.Context(), &log, p.Name, logquery.Options{TailLines: 4}, nil); err != nil {
		t.Fatal(err)
	}
	if got, want := log.starts.GetLatest(), int64(strings.LastIndex(log.String(), "--- ")); got != want {
		t.Errorf("Latest = %d, want %d in %q", got, want, log.String())
	}
	if got := log.starts.GetLastEnded(); got >= 0 {
		t.Errorf("LastEnded = %d, want a negative offset for a start before %q", got, log.String())
	}
}

func TestRotationForgetsRunStarts(t *testing.T) {
	t.Parallel()
	log := newTestLog(t)
	log.runs.recordStart()
	log.writeLifecycleLine("before")
	log.rotate()
	log.writeLifecycleLine("after")
	if got := log.runs.startsFrom(0).GetLatest(); got >= 0 {
		t.Errorf("Latest after a rotation = %d, want a negative offset", got)
	}
}
