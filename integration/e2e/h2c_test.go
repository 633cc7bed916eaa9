package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// h2cServer speaks only HTTP/2. It logs each request with the size of its body, and responds with that size.
const h2cServer = `require("node:http2").createServer((request, response) => {
  let size = 0;
  if (request.url === "/acknowledged") response.writeHead(202).write("accepted");
  request.on("data", (chunk) => (size += chunk.length)).on("end", () => {
    console.log(request.method, request.url, size);
    response.end(request.url === "/metrics" ? "load 0\n" : String(size));
  });
}).listen(process.argv[2], "127.0.0.1");
`

func TestFunctionThatSpeaksOnlyH2C(t *testing.T) {
	node := requireProgram(t, "node")
	parallelAfterSharedCluster(t)
	script := filepath.Join(t.TempDir(), "server.js")
	harness.Must(t, os.WriteFile(script, []byte(h2cServer), 0o600))
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  shop:
    command: [%[1]q, %[2]q, "{port}"]
    health: {path: /ready}
    shutdown: {path: /bye}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/Configuration: '{"HttpTransport": {"Protocol": "H2c"}}'
      SlimFaas/SubscribeEvents: sale
      SlimFaas/SubscribeStream: orders
      SlimFaas/IdleCheck: '{"path": "/idle", "contains": "0"}'
      SlimFaas/Scale: '{"ReplicaMax": 1, "Triggers": [{"Query": "sum(load)", "Threshold": 5}]}'
      prometheus.io/scrape: "true"
  undeclared:
    command: [%[1]q, %[2]q, "{port}"]
    health: {tcp: true}
    annotations: {SlimFaas/Function: "true"}
`, node, script),
	})
	const size = 300_000 // several flow-control windows
	post := func(path string, wantStatus int) string {
		t.Helper()
		status, body, err := c.Do(0, http.MethodPost, path, nil, bytes.Repeat([]byte("x"), size))
		harness.Must(t, harness.CheckStatus(status, wantStatus, body, err))
		return string(body)
	}
	awaitRequest := func(line string) {
		t.Helper()
		c.Eventually(time.Minute, line, expectText(line, func() string { return c.Log("fn-shop-0") }))
	}
	if got := post("/function/shop/sync", http.StatusOK); got != fmt.Sprint(size) {
		t.Errorf("the function read %s bytes, want %d", got, size)
	}
	post("/function/shop/acknowledged", http.StatusAccepted)
	post("/async-function/shop/call", http.StatusAccepted)
	post("/publish-event/sale/event", http.StatusNoContent)
	post("/publish-stream/orders/message", http.StatusAccepted)
	for _, path := range []string{"/acknowledged", "/call", "/event", "/message"} {
		awaitRequest(fmt.Sprint("POST ", path, " ", size))
	}
	awaitRequest("GET /ready 0")
	awaitRequest("GET /metrics 0")

	cli := harness.NewCLI(t, c)
	c.Eventually(time.Minute, "shop sleeps", func() error {
		cli.Run("sleep shop", 0, "")
		return harness.AsleepCondition(c, "shop")()
	})
	awaitRequest("GET /idle 0")
	awaitRequest("POST /bye 0")

	if got := post("/function/undeclared/", http.StatusBadGateway); !strings.Contains(got, "HttpTransport.Protocol") {
		t.Errorf("response without the setting = %s, want it to name HttpTransport.Protocol", got)
	}
}
