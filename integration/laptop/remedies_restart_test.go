package laptop

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// failsOnDemand declares a function that starts only while its checkout has no file named fail.
const failsOnDemand = "  failed: {command: 'cat who; test ! -e fail && exec slimfaas files .'}\n"

// wantSuggestions returns the commands that a text suggests. The wanted ones must be among them.
func (a adviceTest) wantSuggestions(text string, wanted ...string) []string {
	a.Helper()
	commands := suggestionsIn(text)
	for _, want := range wanted {
		if !slices.Contains(commands, want) {
			a.Errorf("slimfaas %s is not suggested in:\n%s", want, text)
		}
	}
	return commands
}

// scalerPID returns the process ID of the scaler of the shared stack.
func (u *Up) scalerPID() (pid int) {
	u.t.Helper()
	const readPIDFile = `cat "$XDG_STATE_HOME"/slimfaas/up/pids/scaler-0.pid`
	text, _ := u.machine.Command(u.t.Context(), "/", "sh", "-c", readPIDFile).CombinedOutput()
	if _, err := fmt.Sscan(string(text), &pid); err != nil || pid <= 1 {
		u.t.Fatalf("reading the scaler's pid from %q: %v", text, err)
	}
	return pid
}

func TestSuggestedCommandsWorkInEveryDirectoryForRestartsAndGroups(t *testing.T) {
	harness.LimitedParallel(t)
	debugged := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(debugged.Close)
	a, _, _ := startCheckouts(t, Machine{Command: localCommands(t)}, withParts(failsOnDemand+
		"  holder: {command: cat who, debugUrl: '"+debugged.URL+"', annotations: {SlimFaas/ExclusiveGroup: WHO}}\n"+
		"  waiter: {command: 'cat who; exec slimfaas files .', annotations: {SlimFaas/ExclusiveGroup: WHO}}\n",
		"  styles: {command: 'cat who; exit 3'}\n", ""))
	var commands []string
	for suffix, c := range a.bySuffix {
		c.wantOwn(c.runCLI("call", "failed", "/who"))
		writeFile(t, c.dir, "fail", "")
		commands = slices.Concat(commands,
			a.wantSuggestions(wantCLI(t, c.Up, "restart failed", 1, "failed: "), "logs failed"+suffix),
			a.collect(c, "restart styles", "logs styles"+suffix),
			a.collect(c, "explain waiter", "explain holder"+suffix))
	}
	a.follow(commands...)
}

// The restart fails and the scaler is killed while the command is suspended, so the next scaler has no result for it.
func TestSuggestedCommandsWorkInEveryDirectoryAfterScalerFailover(t *testing.T) {
	m := beginFullAdviceTest(t)
	a, _, _ := startCheckouts(t, m, withParts(failsOnDemand, "", ""))
	for suffix, c := range a.bySuffix {
		awaitRestart := func(what string, isReached func(output string) bool) {
			var output string
			if !waitUntil(waitTimeout, func() bool {
				var code int
				output, code = c.tryCLI("explain", "failed", "--json")
				return code == 0 && isReached(strings.Join(strings.Fields(output), ""))
			}) {
				t.Fatalf("the restart is not %s:\n%s", what, output)
			}
		}
		c.wantOwn(c.runCLI("call", "failed", "/who"))
		writeFile(t, c.dir, "fail", "")
		var output bytes.Buffer
		restart := m.Command(t.Context(), c.dir, "slimfaas", "restart", "failed")
		restart.Stderr = &output
		harness.Must(t, restart.Start())
		awaitRestart("running", func(text string) bool { return strings.Contains(text, `"Restart":{"State":"Running"`) })
		harness.Must(t, restart.Process.Signal(syscall.SIGSTOP))
		awaitRestart("failed", func(text string) bool { return strings.Contains(text, `"Restart":{"State":"Failed"`) })
		harness.Must(t, syscall.Kill(c.scalerPID(), syscall.SIGKILL))
		awaitRestart("forgotten", func(text string) bool { return !strings.Contains(text, `"Restart":{`) })
		harness.Must(t, restart.Process.Signal(syscall.SIGCONT))
		_ = restart.Wait()
		wantSubstrings(t, output.String(), "another scaler has taken over")
		a.follow(a.wantSuggestions(output.String(), "explain failed"+suffix)...)
	}
}

// While the scaler is suspended, the edge does not learn of the ports of a project that starts.
func TestSuggestedCommandsWorkInEveryDirectoryForClosedPorts(t *testing.T) {
	a, _, _ := startCheckouts(t, beginFullAdviceTest(t), checkoutManifest)
	for suffix, c := range a.bySuffix {
		c.runCLI("pause", "billing")
		c.runCLI("down")
		scaler := c.scalerPID()
		harness.Must(t, syscall.Kill(scaler, syscall.SIGSTOP))
		output, _ := c.tryCLI("up", "-d")
		harness.Must(t, syscall.Kill(scaler, syscall.SIGCONT))
		wantSubstrings(t, output, "is not open for api")
		commands := a.wantSuggestions(output, "explain api"+suffix, "resume billing"+suffix)
		a.collect(c, "explain billing", "resume billing"+suffix)
		a.follow(commands...)
		c.wantOwn(c.runCLI("call", "billing", "/who"))
	}
}
