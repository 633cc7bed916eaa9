package cli_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// grantLock is an edge that accepts every request for a lock.
func grantLock(w http.ResponseWriter, _ *http.Request) { w.Header().Set("ETag", `"1"`) }

// Each script runs in a shell with job control, on a terminal on which the user has typed a line.
func TestLockSharesTheTerminal(t *testing.T) {
	if script := os.Getenv("LOCKED_SCRIPT"); script != "" { // this process plays `slimfaas lock`
		edge := httptest.NewServer(http.HandlerFunc(grantLock))
		connect := func(context.Context) (*cli.Edge, error) { return cli.NewEdge(edge.URL, "", nil) }
		streams := program.Terminal{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
		args := []string{"lock", "name", "--", "sh", "-c", script}
		os.Exit(cli.Main(t.Context(), cli.New("slimfaas", "", connect), args, streams))
	}
	t.Parallel()
	const lock = `"$0" '-test.run=^TestLockSharesTheTerminal$'`
	const prompt = `read line </dev/tty; echo "got $line"`
	for name, c := range map[string]struct{ locked, shell string }{
		"input from the terminal":    {prompt, lock},
		"prompt with piped input":    {prompt, "true | " + lock},
		"prompt in a background job": {prompt, lock + " & wait $!; fg"},
		"pager":                      {"exec yes", lock + " | sh -c 'read first; " + prompt + "'"},
		"prompt after the command":   {"true", "set +m; " + lock + "; " + prompt},
		// The first read returns once `lock` handles signals. Later, sleep gives it time to suspend the command.
		"ignored Ctrl-Z":            {`read line </dev/tty; kill -TSTP $PPID; sleep 0.2; echo "got $line"`, "true | (trap '' TSTP; " + lock + "; exit)"},
		"command that obeys Ctrl-Z": {`exec env --default-signal=TSTP sh -c 'kill -TSTP 0; ` + prompt + "'", lock},
		"ignored SIGTTOU":           {"stty sane </dev/tty; echo got typed", "(trap '' TTOU; " + lock + "; exit) & wait"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			screen, terminal := testkit.OpenPTY(t, 80)
			shell := exec.CommandContext(t.Context(), "bash", "-c", "set -m; "+c.shell+"; exit", os.Args[0])
			shell.Env = append(os.Environ(), "LOCKED_SCRIPT="+c.locked)
			shell.Stdin, shell.Stdout, shell.Stderr = terminal, terminal, terminal
			shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := shell.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = shell.Wait() })
			_, _ = io.WriteString(screen, "typed\n")
			_ = screen.SetReadDeadline(time.Now().Add(testkit.Deadline))
			const want = "got typed"
			var shown strings.Builder
			for !strings.Contains(shown.String(), want) {
				if _, err := io.CopyN(&shown, screen, 1); err != nil {
					t.Fatalf("the terminal shows %q, want %q: %v", shown.String(), want, err)
				}
			}
		})
	}
}
