package laptop

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// tryCLI runs a slimfaas command that may fail, and returns all its output and its exit code.
func (u *Up) tryCLI(args ...string) (string, int) {
	cmd := u.machine.Command(u.t.Context(), u.dir, append([]string{"slimfaas"}, args...)...)
	output, _ := cmd.CombinedOutput()
	return string(output), cmd.ProcessState.ExitCode()
}

func wantSubstrings(t testing.TB, text string, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}

func TestReloadAppliesOnlyTheChangedFunctions(t *testing.T) {
	harness.LimitedParallel(t)
	function := func(name, dir, annotations string) string {
		// Only the first `up` has INSTALL_TEST in its environment.
		return fmt.Sprintf("  %s: {command: 'echo %[1]s >>events.log; exec slimfaas files %s', annotations: {%s}, "+
			"environment: {A: '${INSTALL_TEST}'}}\n", name, dir, annotations)
	}
	stable := function("stable", "v1", "SlimFaas/Schedule: {Default: {Days: Mon-Fri, WakeUp: [08:00]}}")
	original := "functions:\n" + function("shop", "v1", "") + stable + function("old", "v1", "")
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"v1/index.html": "one", "v2/index.html": "two", "slimfaas.local.yaml": original,
	}))
	reload := func(manifest string, wantCode int, want ...string) {
		t.Helper()
		writeFile(t, up.dir, "slimfaas.local.yaml", manifest)
		output, code := up.tryCLI("up", "--reload")
		if code != wantCode {
			t.Fatalf("got exit code %d, want %d:\n%s", code, wantCode, output)
		}
		wantSubstrings(t, output, want...)
	}
	storedCall, _, _ := strings.Cut(up.runCLI("call", "old", "/", "--async", "-H", "SlimFaas-Delay: 1d"), "\n")
	defer requireAvailable(t, up.portURL())()

	edited := "functions:\n" + function("shop", "v2", "SlimFaas/DependsOn: new") + stable +
		function("new", "v2", "SlimFaas/Host: 'store.localhost,shop.localhost/api'")
	reload(edited+"  broken: {", 2, "nothing was changed", "YAML")
	reload(edited+function("broken", "v1", "SlimFaas/ReplicasMin: many"), 2, "nothing was changed", "ReplicasMin")
	reload(edited+"cluster: {edges: 2}\nprocesses: {css: {command: x}}", 2, "cluster, processes.css", "`slimfaas down`")
	reload(original, 0, "no function has changed")
	up.Get("/", "one")

	storeURL := strings.Replace(up.URL, "shop", "store", 1)
	reload(edited, 0, "added new\nremoved old\nrestarted shop\n", storeURL+" and "+up.URL+"/api")
	up.Get("/", "two")
	if _, body, err := get(t.Context(), storeURL); body != "two" {
		t.Errorf("the added function: got %q and %v", body, err)
	}
	up.awaitOutput(`new +\| serving`)
	waitForNotFound(t, strings.Replace(up.URL, "shop", "old", 1))

	reload(original, 0, "removed new\nadded old\nrestarted shop\n")
	up.Get("/", "one")
	wantSubstrings(t, up.runCLI("calls", "old"), storedCall)
	if events := readEventLog(up.dir); strings.Count(events, "stable") != 1 || strings.Count(events, "shop") != 3 {
		t.Errorf("these functions have started:\n%s", events)
	}
}

// requireAvailable requests url again and again until stop is called, and fails the test unless each request succeeds.
func requireAvailable(t *testing.T, url string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var requests sync.WaitGroup
	requests.Go(func() {
		for notify.Sleep(ctx, 5*time.Millisecond) {
			if status, body, err := get(t.Context(), url); status != http.StatusOK {
				t.Errorf("GET %s = %d %q, %v, want 200", url, status, body, err)
				return
			}
		}
	})
	return func() {
		cancel()
		requests.Wait()
	}
}
