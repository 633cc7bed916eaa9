package faults

import (
	"fmt"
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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// smallConnectionAge replaces the minute of the Kubernetes manifests, except with SLIMFAAS_FULL.
const smallConnectionAge = "EDGE_MAX_CONNECTION_AGE=2s"

// edgeTier is a set of edges behind a load balancer that distributes connections.
type edgeTier struct {
	address string
	// scaleOut goes from one edge to four, and returns their admin addresses.
	scaleOut func() []string
	// scaleIn leaves one of the new edges, and returns when the others have exited.
	scaleIn func()
}

func (tier edgeTier) scaleUnderLoad(t *testing.T, rounds int) {
	load := startTierLoad(t, tier.address)
	load.awaitClients()
	for round := range rounds {
		edges := tier.scaleOut()
		if os.Getenv("SLIMFAAS_FULL") != "" {
			harness.Sleep(90 * time.Second)
			harness.Must(t, checkSpread(t, edges, 30*time.Second))
		} else {
			load.await("the calls are spread", func() error { return checkSpread(t, edges, time.Second) })
		}
		tier.scaleIn()
		load.await("the WebSockets have got 1012", func() error {
			if got := load.restartedSockets.Load(); !t.Failed() && got < int64((round+1)*tierWebSockets) {
				return fmt.Errorf("%d have", got)
			}
			return nil
		})
		load.awaitClients()
	}
	load.stopAndVerify()
}

// checkSpread returns an error if one edge gets over 40 % of the POSTs during the next period.
func checkSpread(t *testing.T, adminAddresses []string, period time.Duration) error {
	calls := make([]float64, len(adminAddresses))
	for i, address := range adminAddresses {
		calls[i] = -servedPOSTs(t, address)
	}
	harness.Sleep(period)
	total := 0.0
	for i, address := range adminAddresses {
		calls[i] += servedPOSTs(t, address)
		total += calls[i]
	}
	if slices.Min(calls) == 0 || slices.Max(calls) > 0.4*total {
		return fmt.Errorf("the edges have served %v calls", calls)
	}
	t.Logf("figure the busiest edge has %.0f %% of the calls %v", 100*slices.Max(calls)/total, calls)
	return nil
}

func servedPOSTs(t *testing.T, adminAddress string) (sum float64) {
	metrics, err := fetchOnNewConn("http://" + adminAddress + "/metrics")
	harness.Must(t, err)
	for line := range strings.SplitSeq(string(metrics), "\n") {
		if strings.HasPrefix(line, "http_requests_received_total") && strings.Contains(line, `method="POST"`) {
			count, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
			harness.Must(t, err)
			sum += count
		}
	}
	return sum
}

// The edges go from one to four to one behind HAProxy in TCP mode, for clients with a round trip of 100 ms.
func TestEdgesScaleBehindHAProxy(t *testing.T) {
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip("haproxy is not installed (apt-get install haproxy)")
	}
	harness.LimitedParallel(t)
	rounds := 1
	age := smallConnectionAge
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 2
		age = "EDGE_MAX_CONNECTION_AGE=60s"
	}
	dir := t.TempDir()
	tally := filepath.Join(dir, "tally")
	harness.Must(t, testkit.Build(tally, "github.com/slimfaas/slimfaas/integration/internal/tally"))
	c := cluster.Start(t, cluster.Options{
		Edges:     4,
		Queues:    1,
		Env:       []string{age, "EDGE_DRAIN_DELAY=5s", "EDGE_DRAIN=125s"},
		Functions: fmt.Sprintf("  tally: {command: [%q], health: {path: /}, annotations: %s}\n", tally, tallyAnnotations),
		// A file with the name of an edge keeps it from starting again. Edges that stop before the load need no delay.
		Prelude: map[string]string{"edge": fmt.Sprintf(`while [ -e '%[1]s'/"$EDGE_NAME" ]; do sleep 0.2; done
			[ "$EDGE_NAME" = edge-0 ] || [ -e '%[1]s/loaded' ] || export EDGE_DRAIN_DELAY=0s`, dir)},
	})
	edges := []string{"edge-0", "edge-1", "edge-2", "edge-3"} // the first is the one that stays
	stopOthers := func() {
		pids := map[string]int{}
		for _, name := range edges[1:] {
			harness.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
			pids[name] = c.PID(name)
			c.Signal(name, syscall.SIGTERM)
		}
		for name, pid := range pids {
			testkit.Eventually(t, testkit.Deadline, name+" has exited", func() bool { return c.PID(name) != pid })
		}
	}
	stopOthers()
	harness.Must(t, os.WriteFile(filepath.Join(dir, "loaded"), nil, 0o600))
	distance := testkit.NewProxy(t, startHAProxy(t, c, len(edges)))
	distance.SetFaults(testkit.Faults{Delay: 50 * time.Millisecond})
	edgeTier{
		address: distance.Addr(),
		scaleOut: func() (adminAddresses []string) {
			for _, name := range edges[1:] {
				harness.Must(t, os.Remove(filepath.Join(dir, name)))
			}
			for i := range edges {
				harness.WaitForEdgeRestart(c, i, 0)
				adminAddresses = append(adminAddresses, fmt.Sprint("127.0.0.1:", c.Ports()[edges[i]]["admin"]))
			}
			return adminAddresses
		},
		scaleIn: func() {
			edges = append(edges[1:], edges[0])
			stopOthers()
		},
	}.scaleUnderLoad(t, rounds)
}

// startHAProxy runs HAProxy in front of the edges, and returns its address.
func startHAProxy(t *testing.T, c *cluster.Cluster, edgeCount int) string {
	port := cluster.ReservePortRange(t, 2)
	address := fmt.Sprint("127.0.0.1:", port)
	monitor := fmt.Sprint("127.0.0.1:", port+1)
	config := `global
  maxconn 400
frontend monitor
  bind ` + monitor + `
  mode http
  timeout client 1m
  monitor-uri /
  monitor fail unless { nbsrv(slimfaas) eq 1 }
listen slimfaas
  bind ` + address + `
  mode tcp
  balance roundrobin
  option httpchk GET /ready
  timeout connect 5s
  timeout check 1m
  timeout client 1h
  timeout server 1h
  default-server check inter 1s fall 2 rise 1
`
	for i := range edgeCount {
		config += fmt.Sprintf("  server edge-%d %s\n", i, strings.TrimPrefix(c.URL(i), "http://"))
	}
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	harness.Must(t, os.WriteFile(path, []byte(config), 0o600))
	haproxy := exec.Command("haproxy", "-db", "-f", path)
	haproxy.Stderr = t.Output()
	harness.Must(t, haproxy.Start())
	t.Cleanup(func() {
		_ = haproxy.Process.Kill()
		_ = haproxy.Wait()
	})
	// Until its first checks, HAProxy takes all servers to be up.
	c.Eventually(testkit.Deadline, "HAProxy knows that one edge runs", func() error {
		_, err := fetchOnNewConn("http://" + monitor + "/")
		return err
	})
	return address
}

// The same behind the Service of the overlay single-node.
func TestEdgesScaleOnKubernetes(t *testing.T) {
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs the test cluster: make e2e-kube-edges")
	}
	kubectl := func(args ...string) []string {
		t.Helper()
		command := exec.CommandContext(t.Context(), "kubectl",
			append([]string{"--kubeconfig", os.Getenv("KUBECONFIG_E2E"), "-n", "slimfaas"}, args...)...)
		command.Stderr = t.Output()
		out, err := command.Output()
		harness.Must(t, err)
		return strings.Fields(string(out))
	}
	const deployment, edges = "deployment/slimfaas-edge", "--selector=app.kubernetes.io/component=edge"
	scaleTo := func(count int) (podIPs []string) {
		kubectl("scale", deployment, fmt.Sprint("--replicas=", count))
		kubectl("rollout", "status", deployment, "--timeout=3m")
		harness.Must(t, testkit.Poll(t.Context(), testkit.Deadline, time.Second, func() error {
			podIPs = kubectl("get", "pods", edges, "-o", "jsonpath={.items[*].status.podIP}")
			if len(podIPs) != count {
				return fmt.Errorf("the edges are %v, want %d", podIPs, count)
			}
			return nil
		}))
		return podIPs
	}
	function := filepath.Join(t.TempDir(), "tally.yaml")
	harness.Must(t, os.WriteFile(function, []byte(tallyDeployment), 0o600))
	kubectl("apply", "-k", "../../deploy/kubernetes/overlays/single-node")
	if os.Getenv("SLIMFAAS_FULL") == "" {
		kubectl("set", "env", deployment, smallConnectionAge)
	}
	kubectl("apply", "-f", function)
	kubectl("rollout", "status", "deployment/tally", "--timeout=3m")
	scaleTo(1)
	kubectl("annotate", "pods", edges, "controller.kubernetes.io/pod-deletion-cost=-1") // it has the WebSockets
	const nodePort = "10.244.0.1:30021"
	awaitNodePort(t, nodePort)
	edgeTier{
		address: nodePort,
		scaleOut: func() (adminAddresses []string) {
			for _, ip := range scaleTo(4) {
				adminAddresses = append(adminAddresses, ip+":9090")
			}
			return adminAddresses
		},
		scaleIn: func() { scaleTo(1) },
	}.scaleUnderLoad(t, 1)
}

// awaitNodePort waits until kube-proxy routes a node port of this machine.
//
// A dial before that leaves a conntrack entry without NAT for a while, and a later dial from the same source port
// follows it past the Service and is refused. So each attempt has a source port of its own, below the ephemeral range.
func awaitNodePort(t *testing.T, address string) {
	sourcePort := 10000
	harness.Must(t, testkit.Poll(t.Context(), testkit.Deadline, 200*time.Millisecond, func() error {
		sourcePort++
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{Port: sourcePort}, Timeout: time.Second}
		conn, err := dialer.DialContext(t.Context(), "tcp", address)
		if err != nil {
			return fmt.Errorf("kube-proxy does not route the node port: %w", err)
		}
		return conn.Close()
	}))
}

const tallyDeployment = `apiVersion: apps/v1
kind: Deployment
metadata: {name: tally, annotations: ` + tallyAnnotations + `}
spec:
  selector: {matchLabels: {app: tally}}
  template:
    metadata: {labels: {app: tally}}
    spec:
      containers: [{name: tally, image: "slimfaas/tally:dev", ports: [{containerPort: 8080}]}]
`
