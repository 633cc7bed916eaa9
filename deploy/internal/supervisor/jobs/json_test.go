package jobs

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The JSON must not change: a scaler of another SlimFaas release may read these events, and other releases read and
// write the result files.
func TestEventAndResultJSONIsStable(t *testing.T) {
	t.Parallel()
	resultsDir := t.TempDir()
	// testdata/ends holds the result file of a finished run named "earlier".
	if err := os.CopyFS(resultsDir, os.DirFS("testdata/ends")); err != nil {
		t.Fatal(err)
	}
	o := Options{
		Namespace:      "test",
		ProcessManager: processManager,
		ResultsDir:     resultsDir,
		Environ:        os.Environ(),
		Log:            slog.New(slog.DiscardHandler),
	}
	r := New(o, []manifest.Job{{Name: "script", Command: []string{"sh", "-c", "echo no; exit 3"}, Dir: testDir}})
	t.Cleanup(r.Stop)
	watch := r.WatchRuns()
	defer r.UnwatchRuns(watch)
	transcript := bytes.NewBuffer(bytes.Join(watch.First, nil))
	readEvents := func(count int) {
		for range count {
			transcript.Write(<-watch.Next)
		}
	}
	// "pinned" is an arbitrary run name. Epoch is the scaler's fencing token: once the runner has seen 5, it
	// must reject 4, also as the second argument of DropRun.
	request := wire.LocalRunStart{Name: "pinned", ID: "2", Job: "script", Epoch: 5, Run: []byte(`{}`)}
	if _, err := r.StartRun(request); err != nil {
		t.Fatal(err)
	}
	readEvents(3)
	// The run has now been pending, running and failed, so its result file exists.
	resultFile, err := os.ReadFile(filepath.Join(resultsDir, "pinned.json"))
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(transcript, "pinned.json: %s\n", resultFile)
	request.Epoch = 4
	_, err = r.StartRun(request)
	fmt.Fprintln(transcript, err)
	fmt.Fprintln(transcript, r.DropRun("earlier", 4))
	fmt.Fprintln(transcript, r.DropRun("earlier", 5))
	r.Remove([]string{"script"})
	if err := r.Add([]manifest.Job{{Name: "other", Configuration: job.Configuration{Image: "image"}}}); err != nil {
		t.Fatal(err)
	}
	readEvents(3)
	// The numbers with 13 digits are Unix times in milliseconds.
	testkit.CompareGolden(t, "socket.txt", regexp.MustCompile(`\d{13}`).ReplaceAllString(transcript.String(), "NOW"))
}
