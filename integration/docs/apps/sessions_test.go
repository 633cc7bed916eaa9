package apps

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestSessionsWithTwoReplicas checks session affinity with a socket.io chat and an MCP server, which keep their
// sessions in memory. No message may be lost, including during a cold start. Two MCP replicas must restart within 30 s
// while clients of the official SDK use them.
func TestSessionsWithTwoReplicas(t *testing.T) {
	requirePrograms(t, "node=nodejs", "npm")
	dir := t.TempDir()
	runCommand(t, dir, "cp", "-R", filepath.Join(absPath(t, "testdata"), "sessions")+"/.", ".")
	runCommand(t, dir, "npm", "install", "--no-audit", "--no-fund")
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  chat:
    command: [node, chat-server.js]
    workingDirectory: %[1]q
    health: {path: /}
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasAtStart: "2", SlimFaas/SessionAffinity: cookie, SlimFaas/TimeoutSecondBeforeSetReplicasMin: "5"}
  mcp:
    command: [node, node_modules/@modelcontextprotocol/server-everything/dist/index.js, streamableHttp]
    workingDirectory: %[1]q
    health: {tcp: true}
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasAtStart: "2", SlimFaas/SessionAffinity: "header:Mcp-Session-Id", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "5"}
`, dir),
	})
	app := &exampleApp{Cluster: c, t: t}
	for _, state := range []string{"asleep", "awake"} {
		expectContains(t, "the chat, "+state,
			runCommand(t, dir, "node", "chat-client.js", c.URL(0)+"/function/chat", "20", "25"),
			"sent 500, heard 500, broken 0")
		expectContains(t, "the MCP server, "+state,
			runCommand(t, dir, "node", "mcp-client.js", c.URL(0)+"/function/mcp/mcp", "20", "25"), "connected 20, answered 500")
	}
	checkRestartWithMCPClients(t, c, dir)
	app.waitUntilAsleep("chat", "mcp")
}

// checkRestartWithMCPClients restarts both MCP replicas while clients use them and hold silent event streams. The
// sessions must last until those streams are closed, and must not delay that.
func checkRestartWithMCPClients(t *testing.T, c *cluster.Cluster, dir string) {
	const silenceMs = 5000
	out := runCommand(t, dir, "env", "SLIMFAAS_URL="+c.URL(0), "node", "mcp-restart.js", c.URL(0)+"/function/mcp/mcp",
		filepath.Join(cluster.Bin(), "slimfaas"), "restart", "mcp")
	t.Logf("figure the restart %s", out)
	var tookMs, firstLossMs, answered int
	_, err := fmt.Sscanf(out, "took %d ms, first session lost after %d ms, answered %d, failed 0",
		&tookMs, &firstLossMs, &answered)
	if err != nil || firstLossMs < silenceMs {
		t.Errorf("the restart %s", out)
	}
	testkit.CheckDuration(t, "restart", time.Duration(tookMs)*time.Millisecond, 30*time.Second)
}
