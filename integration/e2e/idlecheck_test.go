package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// computingFunction returns the manifest entry of a function that has an idle timeout of one second, and that
// computes for workTime after its start.
func computingFunction(name, idleCheck string, workTime time.Duration) string {
	return fmt.Sprintf(`  %s:
    command: [%q]
    environment: {COMPUTE_MS: "%d"}
    health: {tcp: true}
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1", SlimFaas/IdleCheck: %q}
`, name, filepath.Join(cluster.Bin(), "demo-function"), workTime.Milliseconds(), idleCheck)
}

// expectText returns a condition that holds when the text that read returns contains want.
func expectText(want string, read func() string) func() error {
	return func() error {
		if text := read(); !strings.Contains(text, want) {
			return fmt.Errorf("no %q in: %s", want, text)
		}
		return nil
	}
}

func TestIdleCheckLetsBackgroundWorkFinish(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("cpuBelow needs Linux")
	}
	parallelAfterSharedCluster(t)
	const (
		workTime  = 9 * time.Second // a new leader stops nothing for 5 s, and three idle timeouts follow
		timeout   = time.Minute
		pathCheck = `{"path": "/work", "contains": "\"active\":0", "headers": {"X-Key": "s3cret"}}`
	)
	otherProgram := startForbiddenServer(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: computingFunction("asked", pathCheck, workTime) +
			computingFunction("measured", `{"cpuBelow": "1%"}`, workTime) +
			computingFunction("endless", pathCheck, time.Hour) +
			computingFunction("failing", `{"path": "/missing", "maxDelay": "2s"}`, 0) +
			computingFunction("foreign", fmt.Sprintf(`{"path": "/", "port": %d}`, otherProgram), 0),
	})
	cli := harness.NewCLI(t, c)
	cli.Run("wake foreign", 0, "")
	for _, name := range []string{"asked", "measured", "endless", "failing"} {
		status, body, err := c.Get(0, "/function/"+name+"/hello/x")
		harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
	}

	awaitOutput(t, cli, "ls", "it is busy: the response to GET /work")
	awaitOutput(t, cli, "explain endless", "fn-endless-0: busy")
	awaitOutput(t, cli, "sleep endless", "endless stays awake: it is busy")
	shown := awaitOutput(t, cli, "explain endless --json", "IdleCheck") + c.Log("scaler-0")
	if strings.Contains(shown, "s3cret") {
		t.Errorf("a header value is shown: %s", shown)
	}
	c.Eventually(timeout, "--force stops it", func() error { // repeated, because it skips the check only for a while
		cli.Run("sleep endless --force", 0, "")
		return harness.AsleepCondition(c, "endless")()
	})
	awaitOutput(t, cli, "explain foreign", "belongs to another program")

	for _, name := range []string{"asked", "measured", "endless", "failing"} {
		c.Eventually(timeout, name+" sleeps", harness.AsleepCondition(c, name))
		wantFinished := name == "asked" || name == "measured"
		if log := c.Log("fn-" + name + "-0"); strings.Contains(log, "background work finished") != wantFinished {
			t.Errorf("%s should have finished its work: %t; its log is:\n%s", name, wantFinished, log)
		}
	}
	harness.Must(t, expectText("GET /missing returned 404", func() string { return c.Log("scaler-0") })())
}

// startForbiddenServer starts a server that fails the test if it gets a request, and returns its port.
func startForbiddenServer(t *testing.T) int {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another program received %s from %s", r.URL, r.UserAgent())
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr).Port
}

// TestJupyterLabFinishesItsCellBeforeSleeping runs the recipe of the guide with an unmodified JupyterLab.
func TestJupyterLabFinishesItsCellBeforeSleeping(t *testing.T) {
	jupyter, err := exec.LookPath("jupyter-lab")
	if err != nil || os.Getenv("SLIMFAAS_FULL") != "1" {
		t.Skip("needs SLIMFAAS_FULL=1 and jupyter-lab")
	}
	parallelAfterSharedCluster(t)
	const token, idleTimeout, timeout = "test-token", 10 * time.Second, 3 * time.Minute
	dir := t.TempDir()
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  jupyter:
    command: %s --no-browser --port {port} --ServerApp.allow_remote_access true --allow-root --notebook-dir %s
    environment: {JUPYTER_TOKEN: %s, HOME: %[2]q}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: %[4]s
      SlimFaas/IdleCheck: |
        {
          "path": "/api/kernels",
          "headers": {"Authorization": "token %[3]s"},
          "notContains": "\"execution_state\": \"busy\""
        }
`, jupyter, dir, token, idleTimeout),
	})
	header := http.Header{"Authorization": {"token " + token}}
	var kernel struct{ ID string }
	c.Eventually(timeout, "a kernel starts", func() error {
		status, body, err := c.Do(0, http.MethodPost, "/function/jupyter/api/kernels", header, []byte("{}"))
		return errors.Join(harness.CheckStatus(status, http.StatusCreated, body, err), json.Unmarshal(body, &kernel))
	})

	const workTime = 3*idleTimeout + 5*time.Second
	runCell(t, "ws"+strings.TrimPrefix(c.URL(0), "http")+"/function/jupyter/api/kernels/"+kernel.ID+"/channels", header,
		fmt.Sprintf("import time, pathlib\nend = time.time() + %g\nwhile time.time() < end: total = sum(range(10**6))\n"+
			"pathlib.Path(%q).write_text(str(total))", workTime.Seconds(), filepath.Join(dir, "result.txt")))
	lastRequestAt := time.Now()
	cli := harness.NewCLI(t, c)
	c.Eventually(timeout, "JupyterLab is busy",
		expectText("it is busy", func() string { return cli.Run("explain jupyter", 0, "") }))
	c.Eventually(timeout, "JupyterLab sleeps", harness.AsleepCondition(c, "jupyter"))
	t.Logf("asleep %v after the last request", time.Since(lastRequestAt).Round(time.Second))

	status, body, err := c.Do(0, http.MethodGet, "/function/jupyter/api/contents/result.txt", header, nil)
	if err != nil || status != http.StatusOK || !strings.Contains(string(body), "499999500000") {
		t.Errorf("the result is lost: %d %s, %v", status, body, err)
	}
}

// runCell starts code in a Jupyter kernel and disconnects, as a user who closes the browser does.
func runCell(t *testing.T, channelsURL string, header http.Header, code string) {
	t.Helper()
	ws, response, err := websocket.DefaultDialer.DialContext(t.Context(), channelsURL, header)
	harness.Must(t, err)
	defer response.Body.Close()
	defer ws.Close()
	harness.Must(t, ws.WriteJSON(map[string]any{
		"channel": "shell", "parent_header": struct{}{}, "metadata": struct{}{},
		"header":  map[string]string{"msg_id": "1", "session": "test", "msg_type": "execute_request", "version": "5.3"},
		"content": map[string]any{"code": code, "silent": false},
	}))
	harness.Must(t, ws.SetReadDeadline(time.Now().Add(time.Minute)))
	var message struct {
		Type string `json:"msg_type"`
	}
	for message.Type != "execute_input" {
		harness.Must(t, ws.ReadJSON(&message))
	}
}
