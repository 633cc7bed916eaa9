package laptop

import (
	"errors"
	"net"
	"strconv"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Redis overwrites the environment by which a supervisor recognizes its processes.
func TestNextStartRemovesAServerThatOutlivedItsShell(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server")
	c := writeCheckout(t, Machine{Command: localCommands(t)}, "shop", `functions:
  cache:
    command: echo $PPID >supervisor.pid; echo $PORT >port; redis-server --bind 127.0.0.1 --port $PORT --pidfile redis.pid; exit
    health: {tcp: true}
`)
	c.runCLI("up", "-d")
	c.runCLI("wake", "cache", "--wait", "60s")
	supervisor, err := strconv.Atoi(c.awaitFile("supervisor.pid"))
	harness.Must(t, err)
	firstPID := c.awaitFile("redis.pid")
	address := net.JoinHostPort("127.0.0.1", c.awaitFile("port"))
	harness.Must(t, syscall.Kill(supervisor, syscall.SIGKILL))

	if !waitUntil(waitTimeout, func() bool { return c.read("redis.pid") != firstPID && c.read("redis.pid") != "" }) {
		t.Fatal("the function has not started again")
	}
	c.runCLI("down")
	conn, err := net.Dial("tcp", address)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connecting to the first server (pid %s) after `down`: %v, want a refusal", firstPID, err)
	}
	if err == nil {
		_, _ = conn.Write([]byte("shutdown nosave\r\n"))
		conn.Close()
	}
}
