package agentstate

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	succeededRun = wire.LocalRun{Name: "a", State: wire.LocalRunSucceeded, EndedUnixMs: 1, Output: "done\n"}
	failedRun    = wire.LocalRun{Name: "b", State: wire.LocalRunFailed, EndedUnixMs: 2, ExitCode: 3}
)

func expectResults(t *testing.T, read func() ([]wire.LocalRun, error), want ...wire.LocalRun) {
	t.Helper()
	if got, err := read(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got results %+v, %v; want %+v", got, err, want)
	}
}

func TestResultDirSaveReadRemove(t *testing.T) {
	t.Parallel()
	dir := ResultDir(filepath.Join(t.TempDir(), "shop [old]")) // the path must not be treated as a glob
	expectResults(t, dir.Read)
	if err := errors.Join(os.Mkdir(string(dir), 0o700), dir.Save(failedRun), dir.Save(succeededRun)); err != nil {
		t.Fatal(err)
	}
	expectResults(t, dir.Read, succeededRun, failedRun)
	if err := errors.Join(dir.Remove("a"), dir.Remove("a")); err != nil {
		t.Error(err)
	}
	expectResults(t, dir.Read, failedRun)
}

func TestResultDirSkipsCorruptFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	corruptFiles := map[string]string{
		"torn.json":    `{"name":"to`,
		"renamed.json": `{"name":"other","endedUnixMs":1}`,
		"running.json": `{"name":"running","state":"running"}`,
	}
	err := errors.Join(ResultDir(dir).Save(succeededRun), os.WriteFile(filepath.Join(dir, "c.json.new"), nil, 0o600))
	for name, text := range corruptFiles {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	results, err := ResultDir(dir).Read()
	if !slices.Equal(results, []wire.LocalRun{succeededRun}) || err == nil || strings.Contains(err.Error(), "c.json") {
		t.Fatalf("got results %+v, %v", results, err)
	}
	for name := range corruptFiles {
		if !strings.Contains(err.Error(), name) {
			t.Errorf("the error does not name %s: %v", name, err)
		}
	}
}

func TestResultFileHoldsLastSavedResults(t *testing.T) {
	t.Parallel()
	file := ResultFile(filepath.Join(t.TempDir(), "ends.json"))
	expectResults(t, file.Read)
	if err := file.Save([]wire.LocalRun{succeededRun, {Name: "running"}, failedRun}); err != nil {
		t.Fatal(err)
	}
	expectResults(t, file.Read, succeededRun, failedRun)
	if err := file.Save(NewRuns(discardLog).FinishedRuns()); err != nil {
		t.Fatal(err)
	}
	expectResults(t, file.Read)
	if err := os.WriteFile(string(file), []byte(`[{"name":`), 0o600); err != nil {
		t.Fatal(err)
	}
	if results, err := file.Read(); len(results) > 0 || err == nil {
		t.Errorf("truncated file: got results %+v, %v", results, err)
	}
}
