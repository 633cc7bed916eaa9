//go:build bench

package bench

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

const haproxyTCPConf = `global
  maxconn 1024
defaults
  mode tcp
  timeout connect 5s
  timeout client 1m
  timeout server 1m
listen bench
  bind %s
  server backend %s
  %s
`

// haproxySplice is HAProxy with splice(2), which it does not use by default.
const haproxySplice = "haproxy-splice"

// TestBenchEdgeTCPBulk compares large transfers through a TCP port with HAProxy in TCP mode.
func TestBenchEdgeTCPBulk(t *testing.T) {
	skipWithout(t, "haproxy")
	b := edgeBench{
		order: []string{slimFaasContender, haproxy, haproxySplice},
		startFuncs: map[string]func(*testing.T, string) *proxyTarget{
			slimFaasContender: func(t *testing.T, _ string) *proxyTarget {
				return startTCPEdge(t, "", fmt.Sprintf(`[%q, "127.0.0.1:{port}"]`, filepath.Join(programDir, "backend")))
			},
			haproxy: func(t *testing.T, backend string) *proxyTarget { return startTCPHAProxy(t, backend, "") },
			haproxySplice: func(t *testing.T, backend string) *proxyTarget {
				return startTCPHAProxy(t, backend, "option splice-request\n  option splice-response")
			},
		},
	}
	if !b.runCases(t, edgeCases[2], edgeCases[4]) || t.Failed() {
		return
	}
	for _, peer := range b.order[1:] {
		b.reportRateAtLeast("tcp_down_1MiB", slimFaasContender, peer, "down_1MiB_8", 0.9)
		b.reportRateAtLeast("tcp_up_1MiB", slimFaasContender, peer, "up_1MiB_8", 0.9)
	}
}

// TestBenchEdgeTCPRedis compares redis-benchmark with 50 clients through a TCP port and through HAProxy.
func TestBenchEdgeTCPRedis(t *testing.T) {
	skipWithout(t, "haproxy", "redis-server", "redis-benchmark")
	results := map[string]samples{}
	for round := range *rounds {
		t.Run(fmt.Sprint("round ", round+1), func(t *testing.T) {
			backend := startRedis(t)
			order := []string{slimFaasContender, haproxy}
			targets := map[string]*proxyTarget{
				slimFaasContender: startTCPEdge(t, "", redisCommand(t)), haproxy: startTCPHAProxy(t, backend, ""),
			}
			parts := map[string]samples{}
			for range slicesPerInterval {
				slices.Reverse(order)
				for _, contender := range order {
					parts[contender] = append(parts[contender], runRedisBenchmark(t, targets[contender].addr))
				}
			}
			for contender, s := range parts {
				results[contender] = append(results[contender], s.mergeIntervalParts())
			}
		})
	}
	if !t.Failed() {
		reportRoundsAtLeast("tcp_redis_50", haproxy, results[slimFaasContender], results[haproxy], 0.75)
	}
}

// TestBenchEdgeTCPIdleMemory measures the edge's resident memory per idle connection, after each has carried a message
// large enough for bulk mode.
func TestBenchEdgeTCPIdleMemory(t *testing.T) {
	skipWithout(t, "redis-server")
	const connections = 4000
	target := startTCPEdge(t, "", redisCommand(t))
	request := fmt.Sprintf("SET k %s\r\n", strings.Repeat("x", 16<<10))
	before := harness.ResidentMiB(t, target.pids[0])
	for range connections {
		conn := askRedis(t, target.addr, request, "+OK")
		defer conn.Close()
	}
	perConnection := (harness.ResidentMiB(t, target.pids[0]) - before) * 1024 / connections
	reportAtMost("tcp_idle_connection_KiB", "limit", perConnection, 32, 1)
}

// TestBenchEdgeTCPColdConnection compares the first reply from a sleeping Redis with the time that Redis takes from
// its start to its first reply.
func TestBenchEdgeTCPColdConnection(t *testing.T) {
	skipWithout(t, "redis-server")
	c, address := startTCPFunction(t, "", redisCommand(t), 1)
	var throughEdge, alone []float64
	for range 3 * *rounds {
		c.Eventually(time.Minute, "it sleeps", harness.AsleepCondition(c, "bench"))
		harness.Sleep(200 * time.Millisecond) // for the function table to show it
		t.Run("alone", func(t *testing.T) {
			start := time.Now()
			startRedis(t)
			alone = append(alone, time.Since(start).Seconds()*1e3)
		})
		start := time.Now()
		_ = askRedis(t, address, "PING\r\n", "+PONG").Close()
		throughEdge = append(throughEdge, time.Since(start).Seconds()*1e3)
	}
	reportAtMost("tcp_cold_connection_ms", "own-start+20", figures.Median(throughEdge), figures.Median(alone)+20, 1)
}

func skipWithout(t *testing.T, programs ...string) {
	t.Helper()
	if *baseBinDir != "" {
		t.Skip("not compared between commits")
	}
	for _, program := range programs {
		if proxies.Find(program) == "" {
			t.Skipf("%s is not installed", program)
		}
	}
}

// startTCPFunction starts a local stack with one function behind a TCP port, and returns that port's address.
// programs is the directory of the binaries, or empty for those under test.
func startTCPFunction(t *testing.T, programs, commandYAML string, idleSeconds int) (*cluster.Cluster, string) {
	t.Helper()
	port := strconv.Itoa(cluster.ReservePortRange(t, 1))
	c := cluster.Start(t, cluster.Options{
		Programs: programs,
		Env:      []string{"LOG_LEVEL=warn", "EDGE_PROFILE=true", "EDGE_LISTEN_PORTS=" + port},
		Functions: fmt.Sprintf(`  bench:
    command: %s
    health: {tcp: true}
    annotations: {SlimFaas/Function: "true", SlimFaas/Listen: %s/tcp, SlimFaas/TimeoutSecondBeforeSetReplicasMin: "%d"}
`, commandYAML, port, idleSeconds),
	})
	_ = dialWhenListening(t, "127.0.0.1:"+port).Close()
	return c, "127.0.0.1:" + port
}

func redisCommand(t *testing.T) string {
	return fmt.Sprintf(`[redis-server, --port, "{port}", --bind, 127.0.0.1, --save, "", --dir, %q]`, t.TempDir())
}

// startTCPEdge starts a function and wakes it. A TCP port leads only to a process that the stack has started, so the
// edge gets its own instance of the server.
func startTCPEdge(t *testing.T, programs, commandYAML string) *proxyTarget {
	t.Helper()
	c, address := startTCPFunction(t, programs, commandYAML, 3600)
	harness.WaitForReadyReplicas(c, "bench", 1)
	return &proxyTarget{
		addr:       address,
		pathPrefix: "/",
		pids:       []int{c.PID("edge-0")},
		adminAddr:  fmt.Sprintf("127.0.0.1:%d", c.Ports()["edge-0"]["admin"]),
	}
}

func startTCPHAProxy(t *testing.T, backend, options string) *proxyTarget {
	t.Helper()
	addr, conf := "127.0.0.1:"+freePorts(t, 1)[0], filepath.Join(t.TempDir(), "haproxy.cfg")
	harness.Must(t, os.WriteFile(conf, fmt.Appendf(nil, haproxyTCPConf, addr, backend, options), 0o600))
	pid := proxies.Start(t, proxies.Find("haproxy"), "-db", "-f", conf)
	_ = dialWhenListening(t, addr).Close()
	return &proxyTarget{addr: addr, pathPrefix: "/", pids: []int{pid}}
}

// startRedis returns the address of a new Redis server as soon as it has replied.
func startRedis(t *testing.T) string {
	t.Helper()
	port := freePorts(t, 1)[0]
	cmd := exec.Command("redis-server", "--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", t.TempDir())
	cmd.SysProcAttr = child.Attr(syscall.SIGKILL)
	harness.Must(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	_ = askRedis(t, "127.0.0.1:"+port, "PING\r\n", "+PONG").Close()
	return "127.0.0.1:" + port
}

func dialWhenListening(t *testing.T, address string) net.Conn {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; harness.Sleep(200 * time.Microsecond) {
		conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", address)
		if err == nil {
			return conn
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// askRedis sends one command on a new connection, checks the reply, and returns the open connection.
func askRedis(t *testing.T, address, command, wantReply string) net.Conn {
	t.Helper()
	conn := dialWhenListening(t, address)
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	_, _ = io.WriteString(conn, command) // a failure shows in the reply
	if reply, err := bufio.NewReader(conn).ReadString('\n'); err != nil || strings.TrimSpace(reply) != wantReply {
		t.Fatalf("Redis replied %q, %v; want %s", reply, err, wantReply)
	}
	return conn
}

// runRedisBenchmark measures GET with 50 clients for about one part of a measured interval.
func runRedisBenchmark(t *testing.T, address string) sample {
	t.Helper()
	const assumedRate = 50_000
	host, port, _ := net.SplitHostPort(address)
	requests := int(assumedRate * measureDuration.Seconds() / slicesPerInterval)
	out, err := exec.CommandContext(t.Context(), "redis-benchmark", "-h", host, "-p", port, "-c", "50", "-t", "get",
		"-n", strconv.Itoa(requests), "--csv").Output()
	_, row, _ := strings.Cut(string(out), `"GET","`)
	rateText, _, _ := strings.Cut(row, `"`)
	rate, parseErr := strconv.ParseFloat(rateText, 64)
	if err != nil || parseErr != nil {
		t.Fatalf("redis-benchmark: %v: %s", err, out)
	}
	return sample{successfulCalls: requests, rate: rate}
}
