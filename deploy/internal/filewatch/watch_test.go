package filewatch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// project is a temporary directory under watch. A report is one call of Watch's callback, with the sorted
// paths of the files that changed together.
type project struct {
	t       *testing.T
	dir     string
	reports chan []string
	sampled chan struct{} // signals a waiting test that Watch has sampled the write counters

	extraFiles []string  // absolute paths to watch even if they are ignored or outside dir
	outputLog  string    // the file that receives the application's stdout and stderr, if any
	since      time.Time // Options.Since
}

func newProject(t *testing.T, files map[string]string) *project {
	t.Helper()
	p := &project{t: t, dir: t.TempDir(), reports: make(chan []string, 100), sampled: make(chan struct{})}
	for name, content := range files {
		p.write(name, content)
	}
	return p
}

// startWatch runs Watch until the test ends, and returns once it is active. listPIDs returns the processes of
// the application, whose own writes Watch must not report.
func (p *project) startWatch(listPIDs func() []int) {
	p.t.Helper()
	ctx, stop := context.WithCancel(p.t.Context())
	done := make(chan error, 1)
	ready := make(chan struct{})
	o := Options{
		Since:          p.since,
		OnReady:        func() { close(ready) },
		Dir:            p.dir,
		ExtraFiles:     p.extraFiles,
		ListPIDs:       listPIDs,
		ListOutputLogs: func() []string { return []string{p.outputLog} },
		onSample: func() {
			select {
			case p.sampled <- struct{}{}:
			default:
			}
		},
	}
	go func() { done <- Watch(ctx, o, func(paths []string) { p.reports <- paths }) }()
	p.t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			p.t.Errorf("watching ended with %v", err)
		}
	})
	select {
	case <-ready:
	case <-time.After(testkit.Deadline):
		p.t.Fatal("the watch did not start")
	}
}

func (p *project) write(name, content string) {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) runShell(line string) {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", "-ec", line)
	cmd.Dir = p.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("shell command %q failed: %v\n%s", line, err, out)
	}
}

// drainReports collects the first path of each report, until none has arrived for a while.
func (p *project) drainReports() (all []string) {
	for {
		select {
		case paths := <-p.reports:
			all = append(all, paths[0])
		case <-time.After(3 * debounceDelay):
			return all
		}
	}
}

// waitForReports waits for the next report, and returns it with those that follow immediately.
func (p *project) waitForReports() []string {
	select {
	case first := <-p.reports:
		return append([]string{first[0]}, p.drainReports()...)
	case <-time.After(testkit.Timeout(10 * time.Second)):
		return nil
	}
}

// expectReport calls makeChange and expects exactly one report for path, or none if path is empty.
func (p *project) expectReport(description string, makeChange func(), path string) {
	p.t.Helper()
	startedAt := time.Now()
	makeChange()
	mayBeSplit := time.Since(startedAt) > debounceDelay
	wait := p.waitForReports
	if path == "" {
		wait = p.drainReports
	}
	got := wait()
	if mayBeSplit && slices.Contains(got, path) {
		return // a busy machine paused between the steps of the change, which rightly ends a burst
	}
	if strings.Join(got, " ") != path {
		p.t.Errorf("%s: reported %q, want %q", description, got, path)
	}
}

func noProcesses() []int { return nil }

// Events arrive in order and reports are sorted, so the ignored file would come first.
func TestWatchReportsOnlyFilesThatAreNotIgnored(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{".gitignore": "ignored.py\n", "lib/app.py": "1"})
	p.startWatch(noProcesses)
	p.write("ignored.py", "1")
	p.write("lib/app.py", "2")
	if got := slices.Compact(p.waitForReports()); !slices.Equal(got, []string{"lib/app.py"}) {
		t.Errorf("reported %q, want lib/app.py", got)
	}
}

// Each way in which an editor or tool changes files must produce at most one report.
func TestWatchReportsUserEdits(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	p := newProject(t, map[string]string{
		"app.py":                  "1",
		"lib/a.py":                "1",
		"old.py":                  "1",
		".git/HEAD":               "ref",
		".gitignore":              "/build/\n*.gen.py\n",
		"lib/.gitignore":          "!b.gen.py\nlocal.py\n",
		"node_modules/x/index.js": "1",
		"build/a.py":              "1",
		"env3/pyvenv.cfg":         "",
		"env3/lib/a.py":           "",
	})
	p.startWatch(noProcesses)
	for _, c := range []struct{ description, shellCommand, path string }{
		{"overwritten in place", "echo 2 >app.py", "app.py"},
		{"replaced by rename", "echo 3 >.app.py.tmp; mv .app.py.tmp app.py", "app.py"},
		{"as sed does", "sed -i s/3/4/ app.py", "app.py"},
		// Vim creates a file named 4913 to test whether the directory is writable.
		{"as vim does", "touch 4913; rm 4913; mv app.py app.py~; echo 5 >app.py; rm app.py~", "app.py"},
		{
			"as JetBrains' editors do", "echo 6 >app.py___jb_tmp___; mv app.py app.py___jb_old___; " +
				"mv app.py___jb_tmp___ app.py; rm app.py___jb_old___", "app.py",
		},
		{"a new file", "echo 1 >lib/new.py", "lib/new.py"},
		{"a deleted file", "rm old.py", "old.py"},
		{"a renamed file", "mv lib/new.py lib/moved.py", "lib/moved.py"},
		{"a new folder with files", "mkdir -p one/two; echo 1 >one/two/three.py", "one/two/three.py"},
		{"a file in the new directory", "echo 2 >one/two/three.py", "one/two/three.py"},
		{"several files", "echo 1 >b.py; echo 1 >a.py; echo 1 >c.py", "a.py"},
		{"a nested .gitignore takes precedence", "echo 1 >lib/b.gen.py", "lib/b.gen.py"},
		{"read and chmod only", "cat app.py; chmod 600 app.py", ""},
		{
			"what .gitignore names", "echo 1 >build/a.py; echo 1 >lib/a.gen.py; echo 1 >lib/local.py; " +
				"mkdir build/x; echo 1 >build/x/y.py", "",
		},
		{
			"libraries", "echo 1 >node_modules/x/index.js; mkdir node_modules/y; echo 1 >env3/lib/a.py; " +
				"mkdir __pycache__; echo 1 >__pycache__/app.pyc", "",
		},
		{"git", "echo x >.git/index.lock; mv .git/index.lock .git/index", ""},
		{
			"only editor temp files", "echo 1 >.app.py.swp; echo 1 >'#app.py#'; ln -s x .#app.py; " +
				"rm .app.py.swp '#app.py#' .#app.py", "",
		},
		{"an edited .gitignore", "echo 'quiet.py' >>.gitignore", ".gitignore"},
		{"a newly ignored file", "echo 1 >quiet.py", ""},
		{"a source file after the rules changed", "echo 7 >app.py", "app.py"},
	} {
		p.expectReport(c.description, func() { p.runShell(c.shellCommand) }, c.path)
	}
	p.expectReport("a short-lived file", func() { // starting rm could take longer than debounceDelay
		p.write("upload.part1", "1")
		_ = os.Remove(filepath.Join(p.dir, "upload.part1"))
	}, "")
}

func TestWatchReportsSavesBeforeItsStart(t *testing.T) {
	t.Parallel()
	for _, saved := range []string{"saved.py", "saved.env"} {
		p := newProject(t, map[string]string{"data.json": "1", "future.py": "1", "old.py": "1", saved: "1"})
		p.runShell("touch -t 200001010000 old.py; touch -t 209901010000 future.py")
		p.since = time.Now().Add(-time.Hour)
		p.extraFiles = []string{filepath.Join(p.dir, "saved.env")}
		p.expectReport("saved early", func() { p.startWatch(noProcesses) }, saved)
	}
}

func TestEnvFilesAreAlwaysWatched(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	p := newProject(t, map[string]string{
		"app/.gitignore": ".env*\n/config/\n", "app/.env": "A=1", "app/config/dev.env": "A=1", "secrets/real.env": "A=1",
	})
	p.dir = filepath.Join(p.dir, "app")
	p.runShell("ln -s ../secrets/real.env linked.env")
	for _, name := range []string{"config/dev.env", "../later.env", "linked.env"} {
		p.extraFiles = append(p.extraFiles, filepath.Join(p.dir, name))
	}
	p.startWatch(noProcesses)
	for _, c := range []struct{ description, shellCommand, path string }{
		{"an ignored .env", "echo A=2 >.env", ".env"},
		{"a new .env.local", "echo A=2 >.env.local", ".env.local"},
		{"in an ignored folder", "sed -i s/1/2/ config/dev.env", "config/dev.env"},
		{"created outside the folder", "echo A=2 >../later.env", "../later.env"},
		{"the target of a symbolic link", "echo A=2 >linked.env", "../secrets/real.env"},
		{"other files in the same directories",
			"echo 1 >../other.js; echo 1 >config/other.js; mkdir ../new; echo 1 >../new/a.js", ""},
	} {
		p.expectReport(c.description, func() { p.runShell(c.shellCommand) }, c.path)
	}
}

func TestIgnoreRulesIncludeParentDirectories(t *testing.T) {
	t.Parallel()
	repoRoot := t.TempDir()
	for name, content := range map[string]string{
		".git/HEAD": "", ".gitignore": "*.out.js\n/web/api/dist/\n",
		"web/.gitignore": "secret.js\n", "web/api/.gitignore": "x.js\n",
	} {
		(&project{t: t, dir: repoRoot}).write(name, content)
	}
	r := newIgnoreRules(filepath.Join(repoRoot, "web", "api"))
	r.loadGitignore(".")
	var watched []string
	for _, name := range []string{"a.js", "a.out.js", "secret.js", "x.js", "lib/x.js", "lib/a.js"} {
		// The second argument of isIgnored tells whether the path is a directory.
		if !r.isIgnored(name, false) {
			watched = append(watched, name)
		}
	}
	if !slices.Equal(watched, []string{"a.js", "lib/a.js"}) || !r.isIgnored("dist", true) || r.isIgnored("lib", true) {
		t.Errorf("not ignored: %q", watched)
	}
}

// The directory has 10,000 files, or 100,000 if the environment variable SLIMFAAS_FULL is set.
func TestWatchHandlesLargeDirectory(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	size := 10_000
	if os.Getenv("SLIMFAAS_FULL") != "" {
		size = 100_000
	}
	files := map[string]string{}
	for i := range size {
		files[fmt.Sprintf("data/%d/%d.json", i/100, i)] = ""
	}
	p := newProject(t, files)
	p.startWatch(noProcesses)
	startedAt := time.Now()
	p.expectReport("one of many files", func() { p.write("data/7/700.json", "1") }, "data/7/700.json")
	t.Logf("reported after %v", time.Since(startedAt))
	// On a busy machine this process may be descheduled, which rightly ends a burst of changes.
	bursts := 1
	startedAt = time.Now()
	lastWriteAt := startedAt
	for i := range 2000 {
		p.write(fmt.Sprintf("data/%d/%d.json", i/100, i), "2")
		now := time.Now()
		if now.Sub(lastWriteAt) > debounceDelay/2 {
			bursts++
		}
		lastWriteAt = now
	}
	got := p.waitForReports()
	bursts += int(time.Since(startedAt) / maxDebounceDelay) // a long burst is reported in parts
	if len(got) == 0 || len(got) > bursts || got[0] != "data/0/0.json" {
		t.Errorf("%d bursts of changes were reported as %q", bursts, got)
	}
}

// Without a pause, Watch would handle about one event per sample, and fall ever further behind an application's log.
func TestSlowSamplesLeaveTimeForEvents(t *testing.T) {
	t.Parallel()
	const sampleDuration = sampleInterval * 3 / 2
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var startedAt []time.Time
	o := Options{
		Dir:      t.TempDir(),
		ListPIDs: noProcesses,
		ListOutputLogs: func() []string { // called once per sample
			startedAt = append(startedAt, time.Now())
			switch len(startedAt) {
			case 2: // the first periodic sample
				time.Sleep(sampleDuration)
			case 3:
				stop()
			}
			return nil
		},
	}
	if err := Watch(ctx, o, nil); err != nil {
		t.Fatal(err)
	}
	if got, want := startedAt[2].Sub(startedAt[1]), 2*sampleDuration; got < want {
		t.Errorf("a slow sample and the next one began %v apart, want at least %v", got, want)
	}
}

func TestWatchFailsForMissingDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "gone")
	if err := Watch(t.Context(), Options{Dir: dir, ListPIDs: noProcesses}, nil); err == nil {
		t.Error("Watch accepted a missing directory")
	}
}
