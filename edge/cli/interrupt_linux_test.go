package cli_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// playLockCommand makes this process `slimfaas lock`, with an edge that prints what happens to the lock. The script
// "taken" finds the lock held by someone else.
func playLockCommand(script string) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodDelete:
			fmt.Println("released")
		case script == "taken":
			fmt.Println("ready")
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		grantLock(w, r)
	}))
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	connect := func(context.Context) (*cli.Edge, error) { return cli.NewEdge(edge.URL, "", nil) }
	streams := program.Terminal{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	args := []string{"lock", "name", "--", "sh", "-c", script}
	os.Exit(cli.Main(ctx, cli.New("slimfaas", "", connect), args, streams))
}

// The user types Ctrl-C once the terminal shows "ready".
func TestCtrlCEndsTheScriptThatCalledLock(t *testing.T) {
	if script := os.Getenv("LOCKED_SCRIPT"); script != "" {
		playLockCommand(script)
	}
	t.Parallel()
	const lock = `"$0" '-test.run=^TestCtrlCEndsTheScriptThatCalledLock$'`
	const work = `echo ready; while :; do sleep 0.1; done`
	for name, c := range map[string]struct {
		locked, redirection string
		wantStatus          string // empty if the script must end
	}{
		"command dies":           {locked: "echo ready; exec sleep 600"},
		"command fails":          {locked: "trap 'exit 1' INT; " + work},
		"command exits with 0":   {locked: "trap 'exit 0' INT; " + work},
		"input is no terminal":   {locked: work, redirection: "</dev/null"},
		"lock is taken":          {locked: "taken"},
		"no Ctrl-C, status 130":  {locked: "exit 130", wantStatus: "130"},
		"no Ctrl-C, own SIGINT":  {locked: "kill -INT $$", wantStatus: "130"},
		"no Ctrl-C, but timeout": {locked: "exec timeout -s INT 1 sleep 600", wantStatus: "124"},
		"SIGTERM":                {locked: "kill -TERM $PPID; exec sleep 600", wantStatus: "143"},
		// `timeout -s INT -k` does this, but only if its command has had the time to ignore the signal.
		"no Ctrl-C, but killed": {locked: "trap '' INT; sleep 1; kill -INT 0; kill -KILL 0", wantStatus: "137"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			screen, terminal := testkit.OpenPTY(t, 80)
			script := lock + c.redirection + `; echo "next after $?"`
			// A test that a script has started in the background inherits an ignored SIGINT.
			shell := exec.CommandContext(t.Context(), "env", "--default-signal=INT", "bash", "-c", script, os.Args[0])
			shell.Env = append(os.Environ(), "LOCKED_SCRIPT="+c.locked)
			shell.Stdin, shell.Stdout, shell.Stderr = terminal, terminal, terminal
			shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := shell.Start(); err != nil {
				t.Fatal(err)
			}
			_ = screen.SetReadDeadline(time.Now().Add(testkit.Deadline))
			var shown strings.Builder
			awaitText := func(want string) {
				t.Helper()
				for !strings.Contains(shown.String(), want) {
					if _, err := io.CopyN(&shown, screen, 1); err != nil {
						t.Fatalf("the terminal shows %q, want %q: %v", shown.String(), want, err)
					}
				}
			}
			if c.wantStatus != "" {
				awaitText("next after " + c.wantStatus)
				_ = shell.Wait()
				return
			}
			awaitText("ready")
			_, _ = io.WriteString(screen, "\x03")
			if c.locked != "taken" {
				awaitText("released")
			}
			if err := shell.Wait(); err == nil || err.Error() != "signal: interrupt" {
				t.Errorf("the script ended with %v, want SIGINT", err)
			}
		})
	}
}
