package process

import (
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
)

// slowShutdownScript is a script that takes 0.2 s after SIGTERM to write the file "saved". It prints "set"
// once its signal handler is installed.
const slowShutdownScript = `trap 'trap "" TERM; sleep 0.2; echo >saved; exit' TERM; echo set; while :; do sleep 0.05; done`

// startScript runs a shell script in a new directory, dir, which holds slowShutdownScript as app.sh.
func startScript(t *testing.T, script string, spec Spec) (p *Process, dir string) {
	t.Helper()
	spec.Name, spec.Dir, spec.Argv = "script", t.TempDir(), []string{"sh", "-c", script}
	if err := os.WriteFile(filepath.Join(spec.Dir, "app.sh"), []byte(slowShutdownScript), 0o600); err != nil {
		t.Fatal(err)
	}
	p = startSpec(t, spec)
	t.Cleanup(func() { p.Stop(t.Context().Done()) })
	return p, spec.Dir
}

func TestEveryProcessGetsTheGracePeriod(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		// The trailing "; :" keeps the shell from replacing itself with the command.
		"behind a shell":                 "sh app.sh; :",
		"behind two shells":              `sh -c "sh app.sh; :"; :`,
		"in the background":              "sh app.sh & exec sleep 1000",
		"in a session of its own":        "setsid sh app.sh & wait",
		"daemonized":                     "(setsid sh app.sh &); exec sleep 1000",
		"with a cleared environment":     `(env -i PATH="$PATH" sh app.sh &); exec sleep 1000`,
		"detached, cleared environment":  `env -i PATH="$PATH" setsid sh app.sh & wait`,
		"behind a shell that's detached": `setsid sh -c "sh app.sh; :" & wait`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, dir := startScript(t, script, Spec{GracePeriod: time.Minute})
			waitForLog(t, p.Name, "set")
			// With a nil channel, nothing cuts the grace period short. killReport stays empty unless SIGKILL
			// was needed.
			p.Stop(nil)
			if _, err := os.Stat(filepath.Join(dir, "saved")); err != nil || p.killReport != "" {
				t.Errorf("the SIGTERM handler did not finish: %v %s", err, p.killReport)
			}
		})
	}
}

func TestChildrenOfCrashedProcessStopGracefully(t *testing.T) {
	t.Parallel()
	p, dir := startScript(t, "sh app.sh >out & until grep -qs set out; do sleep 0.01; done; exit 3",
		Spec{GracePeriod: time.Minute})
	waitForExit(t, p)
	if _, err := os.Stat(filepath.Join(dir, "saved")); err != nil || p.ExitCode() != 3 {
		t.Errorf("exit code %d; the SIGTERM handler's file: %v", p.ExitCode(), err)
	}
}

func TestRunningParentStopsItsDetachedChildrenItself(t *testing.T) {
	t.Parallel()
	const parent = `trap 'sleep 0.2; kill -USR1 $!; wait $!; exit' TERM
		setsid sh -c 'trap "echo TERM >>got" TERM; trap "echo USR1 >>got; exit" USR1; echo set; while :; do sleep 0.02; done' &
		wait`
	p, dir := startScript(t, parent, Spec{GracePeriod: time.Minute})
	waitForLog(t, p.Name, "set")
	p.Stop(nil)
	if got, _ := os.ReadFile(filepath.Join(dir, "got")); string(got) != "USR1\n" {
		t.Errorf("the child received %q, want only its parent's USR1", got)
	}
}

func TestSIGKILLAfterTheGracePeriodIsReported(t *testing.T) {
	t.Parallel()
	const grace = 300 * time.Millisecond
	p, _ := startScript(t, `sh -c "trap '' TERM; echo set; exec sleep 1000"; :`, Spec{GracePeriod: grace})
	waitForLog(t, p.Name, "set")
	// true scans all processes of the machine for descendants of p.
	treePIDs := p.TreePIDs(true)
	startedAt := time.Now()
	p.Stop(nil)
	if elapsed := time.Since(startedAt); elapsed < grace {
		t.Errorf("killed after %v, within the grace period of %v", elapsed, grace)
	}
	for _, pid := range treePIDs {
		if info, err := readProcess(pid); err == nil && !info.isZombie {
			t.Errorf("%s (pid %d) is still running", info.name, pid)
		}
	}
	if !strings.Contains(p.killReport, "300ms after SIGTERM") ||
		!strings.Contains(p.killReport, "shutdown.timeoutSeconds") {
		t.Errorf("the report is %q", p.killReport)
	}
	// The report appears both in the log of notices for the user and in the process's own log.
	waitForLog(t, notice.LogName, notice.Format(notice.FunctionOwner(p.Name), p.killReport))
	waitForLog(t, p.Name, p.killReport)
}

func TestPostponedKillFollowsASecondGracePeriod(t *testing.T) {
	t.Parallel()
	const grace = 300 * time.Millisecond
	p, _ := startScript(t, `trap '' TERM; echo set; exec sleep 1000`, Spec{GracePeriod: grace})
	waitForLog(t, p.Name, "set")
	resume := make(chan struct{})
	var resumedAt time.Time
	p.PostponeKill(func() {
		resumedAt = time.Now()
		close(resume)
	}, resume)
	p.Stop(nil)
	if resumedAt.IsZero() {
		t.Fatal("onOverdue was not called, want a call after the first grace period")
	}
	if elapsed := time.Since(resumedAt); elapsed < grace {
		t.Errorf("killed %v after the resume, want at least %v", elapsed, grace)
	}
}

func TestStopCanSkipGracePeriod(t *testing.T) {
	t.Parallel()
	p, _ := startScript(t, `sh -c "trap '' TERM; echo set; exec sleep 1000"; :`, Spec{GracePeriod: time.Hour})
	waitForLog(t, p.Name, "set")
	skipGrace := make(chan struct{})
	close(skipGrace)
	go p.Stop(skipGrace)
	waitForExit(t, p)
}

func TestOpenStdinPreventsEOF(t *testing.T) {
	t.Parallel()
	// cat exits at once if stdin is at EOF. If stdin stays open, timeout ends cat and exits with status 124.
	for open, want := range map[bool]string{false: "exit status 0", true: "exit status 124"} {
		script := "cat"
		if open {
			script = "timeout --foreground 1 cat"
		}
		p, _ := startScript(t, script, Spec{GracePeriod: time.Minute, OpenStdin: open})
		waitForExit(t, p)
		if p.ExitDescription() != want {
			t.Errorf("OpenStdin %t: cat ended with %s, want %s", open, p.ExitDescription(), want)
		}
	}
}

func TestStopSignalReplacesSIGTERM(t *testing.T) {
	t.Parallel()
	// A background job ignores SIGINT. Its children inherit that unless it handles the signal, as the supervisor does.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGINT)
	defer stop()
	p, dir := startScript(t, `trap 'touch interrupted; exit' INT; echo set; while :; do sleep 0.1; done`,
		Spec{GracePeriod: time.Minute, StopSignal: syscall.SIGINT})
	waitForLog(t, p.Name, "set")
	p.Stop(nil)
	if _, err := os.Stat(filepath.Join(dir, "interrupted")); err != nil {
		t.Errorf("the SIGINT handler did not run: %v", err)
	}
}
