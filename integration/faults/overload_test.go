package faults

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// busyFunctions returns functions that serve two calls at a time and reject any more with 429 or 503.
func busyFunctions() []harness.Function {
	alwaysAwake := map[string]string{"ReplicasMin": "1"}
	return []harness.Function{
		{Name: "says429", Annotations: alwaysAwake, Env: map[string]string{"TAKES": "2", "BUSY": "429"}},
		{Name: "says429-after", Annotations: alwaysAwake, Env: map[string]string{"TAKES": "2", "BUSY": "429", "AFTER": "1"}},
		{Name: "says503", Annotations: alwaysAwake, Env: map[string]string{"TAKES": "2", "BUSY": "503"}},
	}
}

// Async calls to a function that serves two calls at a time all succeed with one attempt each, about as fast
// as two callers that call it directly. With SLIMFAAS_FULL=1, each function in turn gets 1,000 calls.
func TestOverloadedFunctionLosesNoAsyncCall(t *testing.T) {
	harness.LimitedParallel(t)
	isFullSize := os.Getenv("SLIMFAAS_FULL") != ""
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Functions: rec.FunctionsYAML(busyFunctions()...)})
	callCount := 80
	if isFullSize {
		callCount = 1000
	}
	for _, f := range busyFunctions() {
		t.Run(f.Name, func(t *testing.T) {
			if !isFullSize {
				t.Parallel()
			}
			async := harness.AsyncClient{T: t, Cluster: c.With(t), Records: rec, Function: f.Name}
			harness.WaitForReadyReplicas(async.Cluster, async.Function, 1)
			directDuration := timeDirectCalls(t, rec.All(t, async.Function)[0].URI, callCount)
			asyncDuration := timeAsyncCalls(async, callCount)
			ratio := asyncDuration.Seconds() / directDuration.Seconds()
			t.Logf("%d calls: %s through the queue, %s by two direct callers: %.2f",
				callCount, asyncDuration, directDuration, ratio)
			if isFullSize && ratio > 1.3 { // otherwise parallel tests distort the times
				t.Errorf("%d async calls took %s, and two direct callers needed %s", callCount, asyncDuration, directDuration)
			}
			async.WaitForCounts(async.Function, history.Counts{Accepted: float64(callCount), Succeeded: float64(callCount)})
		})
	}
}

// uvicornApp is an ASGI application that takes 50 ms per call.
const uvicornApp = `import asyncio
async def app(scope, receive, send):
    if scope["type"] != "http":
        return
    while (await receive()).get("more_body"):
        pass
    if scope["path"] != "/health":
        await asyncio.sleep(0.05)
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
    await send({"type": "http.response.body", "body": b"ok"})
`

// uvicorn's limit counts connections, including idle ones, and it also rejects health checks. The replica is
// therefore unready from time to time, and its calls have to wait.
func TestUvicornWithConcurrencyLimitLosesNoCall(t *testing.T) {
	harness.LimitedParallel(t)
	const python = "/usr/bin/python3"
	if err := exec.CommandContext(t.Context(), python, "-c", "import uvicorn").Run(); err != nil {
		t.Skip("needs Debian's package python3-uvicorn")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "busy.py"), []byte(uvicornApp), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  few:
    command: [%s, -m, uvicorn, --app-dir, %q, --port, "{port}", --limit-concurrency, "2", "busy:app"]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
    health: {path: /health}
`, python, dir),
	})
	async := harness.AsyncClient{T: t, Cluster: c, Records: harness.Records{}, Function: "few"}
	harness.WaitForReadyReplicas(c, async.Function, 1)
	const callCount = 16
	t.Logf("%d calls took %s", callCount, timeAsyncCalls(async, callCount))
	async.WaitForCounts(async.Function, history.Counts{Accepted: callCount, Succeeded: callCount})
}

// timeDirectCalls returns how long two sequential callers need to make the calls directly to the function.
func timeDirectCalls(t *testing.T, address string, callCount int) time.Duration {
	t.Helper()
	start := time.Now()
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			for range callCount / 2 {
				response, err := cluster.Client.Post(address+"/direct?ms=50", "text/plain", strings.NewReader("x"))
				if err != nil {
					t.Error(err)
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
				if response.StatusCode != http.StatusOK {
					t.Errorf("a direct caller got %d", response.StatusCode)
				}
			}
		})
	}
	callers.Wait()
	return time.Since(start)
}

// timeAsyncCalls returns the time from submitting the first async call until the last has finished. It also
// checks that /explain reports the reduced concurrency in the meantime.
func timeAsyncCalls(async harness.AsyncClient, callCount int) time.Duration {
	async.T.Helper()
	start := time.Now()
	var senders sync.WaitGroup
	for i := range 8 {
		senders.Go(func() {
			for n := i; n < callCount; n += 8 {
				if status, id, p := async.Send(async.Function, fmt.Sprint(n), "&ms=50", nil); status != http.StatusAccepted ||
					id == "" {
					async.T.Errorf("async call %d = %d %+v with the ID %q, want 202 with an ID", n, status, p, id)
				}
			}
		})
	}
	senders.Wait()
	explainShowedLimit := false
	async.Cluster.Eventually(3*time.Minute, "all calls have finished", func() error {
		if !explainShowedLimit {
			_, text, err := async.Cluster.Get(0, "/explain/"+async.Function)
			explainShowedLimit = err == nil && strings.Contains(string(text), " at a time, because the function responded with ")
		}
		if counts := async.Counts(async.Function); counts.Succeeded+counts.Dead < float64(callCount) {
			return fmt.Errorf("%+v", counts)
		}
		return nil
	})
	asyncDuration := time.Since(start)
	if !explainShowedLimit {
		async.T.Errorf("/explain did not say why %s gets fewer concurrent calls", async.Function)
	}
	return asyncDuration
}
