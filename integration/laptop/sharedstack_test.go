package laptop

import (
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// stopUpInSharedStack stops one `slimfaas up` with a signal while others keep using the same SlimFaas
// processes (the stack). Unlike CtrlC it does not check for leftover processes, because the stack may have
// inherited this command's envMarker.
func stopUpInSharedStack(t *testing.T, up *Up, sig syscall.Signal) {
	t.Helper()
	if err := up.cmd.Process.Signal(sig); err != nil {
		t.Fatal(err)
	}
	<-up.exited
	if code := up.cmd.ProcessState.ExitCode(); sig == syscall.SIGINT && code != 0 {
		t.Errorf("`slimfaas up` has ended with %d after Ctrl-C:\n%s", code, up.Output())
	}
	up.envMarker = ""
}

// waitForNotFound waits until the edge responds with 404 because the function has been removed.
func waitForNotFound(t *testing.T, url string) {
	t.Helper()
	status := 0
	if !waitUntil(waitTimeout, func() bool {
		status, _, _ = get(t.Context(), url)
		return status == http.StatusNotFound
	}) {
		t.Errorf("%s answers %d, want 404", url, status)
	}
}

// TestDirectoriesShareOneStack checks that several `up` commands share one stack, which starts with the first
// and stops with the last.
func TestDirectoriesShareOneStack(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	writeSite := func(name, body string) string { return writeApp(t, name, map[string]string{"index.html": body}) }
	shop, api, other := writeSite("shop", "the shop"), writeSite("api", "the api"), writeSite("shop", "another shop")

	var first, second *Up
	var wg sync.WaitGroup // start both concurrently
	wg.Go(func() { first = m.Up(t, shop) })
	wg.Go(func() { second = m.Up(t, api) })
	wg.Wait()
	if t.Failed() {
		return
	}
	envMarkers := []string{first.envMarker, second.envMarker}
	first.Get("/", "the shop")
	second.Get("/", "the api")
	if functions := first.runCLI("ls"); !strings.Contains(functions, "shop") || !strings.Contains(functions, "api") {
		t.Errorf("they share no stack:\n%s", functions)
	}

	third := m.Up(t, other)
	envMarkers = append(envMarkers, third.envMarker)
	third.Get("/", "another shop")
	if third.Name != "shop-2" {
		t.Errorf("a second directory named shop got the function name %s", third.Name)
	}
	if err := third.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-third.exited
	third.envMarker = ""
	waitForNotFound(t, third.URL+"/index.html")

	first.CallAsync("/")
	first.Sleep()
	first.Get("/", "the shop")
	stopUpInSharedStack(t, first, syscall.SIGINT)
	waitForNotFound(t, first.URL+"/index.html")
	second.Get("/", "the api")
	stopUpInSharedStack(t, second, syscall.SIGINT)
	for _, marker := range envMarkers {
		// `up` waits for the supervisor's lock, which is released just before the supervisor exits.
		waitUntil(waitTimeout, func() bool {
			left := slices.Collect(maps.Values(processesWithEnv(marker)))
			return len(left) != 1 || !strings.Contains(left[0], " supervise ")
		})
		if leftoverProcesses := processesWithEnv(marker); len(leftoverProcesses) > 0 {
			t.Errorf("these are left: %v", leftoverProcesses)
		}
	}
}

// A queued call must survive a stop of the whole stack, and run when its directory is brought up again.
func TestAsyncCallsSurviveStackRestart(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("sleep"); err != nil {
		t.Skip("there is no program sleep")
	}
	m := Machine{Command: localCommands(t)}
	dir := writeApp(t, "shop", map[string]string{"index.html": "the shop"})
	unresponsive := m.Up(t, dir, "sleep", "1000")
	id, _, _ := strings.Cut(unresponsive.runCLI("call", unresponsive.Name, "/", "--async"), "\n")
	unresponsive.CtrlC()
	restarted := m.Up(t, dir)
	if output := restarted.runCLI("calls", id, "--wait"); !strings.Contains(output, "200") {
		t.Errorf("the call that waited: %s", output)
	}
	restarted.CtrlC()
}

// An application must get the environment of its own `up`, not that of the `up` that started the stack.
func TestEachDirectoryUsesItsOwnEnvironment(t *testing.T) {
	m := Machine{Command: localCommands(t)}
	files := map[string]string{"one/index.html": "site one", "two/index.html": "site two"}
	command := []string{"sh", "-c", `exec slimfaas files "$SITE$SUFFIX"`}
	t.Setenv("SITE", "o")
	t.Setenv("SUFFIX", "ne")
	first := m.Up(t, writeApp(t, "first", files), command...)
	t.Setenv("SITE", "two")
	if err := os.Unsetenv("SUFFIX"); err != nil {
		t.Fatal(err)
	}
	second := m.Up(t, writeApp(t, "second", files), command...)
	first.Get("/", "site one")
	second.Get("/", "site two")

	// The second address that `up` prints is for programs that do not know *.localhost.
	second.URL = second.portURL()
	second.Get("/", "site two")
	stopUpInSharedStack(t, second, syscall.SIGINT)
}
