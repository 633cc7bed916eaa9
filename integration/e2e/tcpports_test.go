package e2e

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const tcpGreeting = "hello\n"

// tcpEchoYAML declares a function that serves the recorder's TCP echo behind an edge port. It sleeps after a second.
func tcpEchoYAML(records harness.Records, name string, port int, startDelay time.Duration, annotations string) string {
	return fmt.Sprintf(`  %s:
    command: [%q]
    environment: {RECORD: %q, TCP_GREETING: %q, START_DELAY_MS: "%d"}
    annotations: {SlimFaas/Function: "true", SlimFaas/Listen: %d/tcp, SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1", %s}
`, name, harness.RecorderPath, records.Path(name), tcpGreeting, startDelay.Milliseconds(), port, annotations)
}

func dialEdgePort(t *testing.T, port int) (*net.TCPConn, error) {
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), conn.SetDeadline(time.Now().Add(2 * time.Minute))
}

// checkEcho sends random bytes on a new connection, half-closes it, and compares the checksums of what comes back.
func checkEcho(t *testing.T, port, seed int) error {
	conn, err := dialEdgePort(t, port)
	if err != nil {
		return err
	}
	defer conn.Close()
	data := make([]byte, 1<<(seed%18))
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(data)
	sendResult := make(chan error, 1)
	go func() {
		_, err := conn.Write(data)
		sendResult <- errors.Join(err, conn.CloseWrite())
	}()
	received := sha256.New()
	n, err := io.Copy(received, conn)
	want := sha256.Sum256(append([]byte(tcpGreeting), data...))
	if err := errors.Join(err, <-sendResult); err != nil || !bytes.Equal(received.Sum(nil), want[:]) {
		return fmt.Errorf("sent %d bytes, received %d with another checksum: %w", len(data), n, err)
	}
	return nil
}

// edgeMetric returns the value of a series on the first edge, or 0.
func edgeMetric(c *cluster.Cluster, series string) int {
	_, body, _ := c.Get(0, "/metrics")
	match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\d+)$`).FindSubmatch(body)
	if match == nil {
		return 0
	}
	value, _ := strconv.Atoi(string(match[1]))
	return value
}

func TestChaosFunctionPorts(t *testing.T) {
	parallelAfterSharedCluster(t)
	chaos, records := harness.NewChaos(t), harness.NewRecords(t)
	cyclers := chaos.ChooseSize(4, 20)
	portCount := 4 + cyclers
	firstPort := cluster.ReservePortRange(t, portCount)
	burstPort, poolPort, stuckPort, webPort := firstPort, firstPort+1, firstPort+2, firstPort+3
	firstCyclerPort := firstPort + 4
	functions := tcpEchoYAML(records, "burst", burstPort, time.Duration(chaos.ChooseSize(1, 5))*time.Second, "") +
		tcpEchoYAML(records, "pool", poolPort, 0, "SlimFaas/StreamIdleTimeout: 1s") +
		tcpEchoYAML(records, "stuck", stuckPort, time.Hour, `SlimFaas/Configuration: '{"DefaultSync":{"HttpTimeout":1}}'`) +
		records.FunctionsYAML(harness.Function{
			Name: "web",
			Annotations: map[string]string{
				"Listen": strconv.Itoa(webPort), "AsyncPaths": "/hooks", "KeepPrefix": "true",
			},
		})
	for i := range cyclers {
		functions += tcpEchoYAML(records, fmt.Sprint("cycle-", i), firstCyclerPort+i, 0, "")
	}
	c := cluster.Start(t, cluster.Options{
		Functions: functions,
		Queues:    1,
		Env:       []string{fmt.Sprintf("EDGE_LISTEN_PORTS=%d-%d", firstPort, firstPort+portCount-1)},
	})
	c.Eventually(30*time.Second, "all ports are open", func() error {
		_, body, err := c.Get(0, "/metrics")
		if n := bytes.Count(body, []byte("\nslimfaas_edge_port_open{")); n != portCount {
			return fmt.Errorf("%d of %d ports: %w", n, portCount, err)
		}
		return nil
	})

	var subtests sync.WaitGroup
	defer subtests.Wait()
	for name, test := range map[string]func(*testing.T, *cluster.Cluster){
		"connections during one start": func(t *testing.T, c *cluster.Cluster) {
			checkBurstDuringStart(t, c, burstPort, chaos.ChooseSize(100, 1000), chaos.IsFullSize)
		},
		"connections while going to sleep": func(t *testing.T, c *cluster.Cluster) {
			var functions sync.WaitGroup
			for i := range cyclers {
				random := rand.New(rand.NewPCG(chaos.Uint64(), 0))
				functions.Go(func() {
					checkSleepCycles(t, c, fmt.Sprint("cycle-", i), firstCyclerPort+i, chaos.ChooseSize(2, 25), random)
				})
			}
			functions.Wait()
		},
		"idle pool":     func(t *testing.T, c *cluster.Cluster) { checkIdlePoolLetsFunctionSleep(t, c, poolPort) },
		"start timeout": func(t *testing.T, c *cluster.Cluster) { checkStartTimeoutIsExplained(t, c, stuckPort) },
		"async path":    func(t *testing.T, c *cluster.Cluster) { checkAsyncPathOnPort(t, c, records, webPort) },
	} {
		subtests.Go(func() { t.Run(name, func(t *testing.T) { test(t, c.With(t)) }) })
	}
}

func checkBurstDuringStart(t *testing.T, c *cluster.Cluster, port, count int, mustAllBeHeld bool) {
	c.Eventually(30*time.Second, "it sleeps", harness.AsleepCondition(c, "burst"))
	var clients sync.WaitGroup
	defer clients.Wait()
	for i := range count {
		clients.Go(func() {
			if err := checkEcho(t, port, i); err != nil {
				t.Errorf("connection %d: %v", i, err)
			}
		})
	}
	if mustAllBeHeld {
		c.Eventually(10*time.Second, "all are held at once", func() error {
			if held := edgeMetric(c, `slimfaas_edge_parked{function="burst"}`); held != count {
				return fmt.Errorf("%d are held", held)
			}
			return nil
		})
	}
}

// checkSleepCycles repeatedly connects at the moment when the function goes to sleep. The scaler's log shows when
// the drain begins. The random delay after that spreads the connections over the drain, the stop and the exit.
func checkSleepCycles(t *testing.T, c *cluster.Cluster, name string, port, cycles int, random *rand.Rand) {
	drainLine := regexp.MustCompile(`msg"?[=:]"?draining\b.*fn"?[=:]"?` + name + `\b`)
	countDrains := func() int { return len(drainLine.FindAllStringIndex(c.Log("scaler-0"), -1)) }
	for cycle := 0; ; cycle++ {
		if err := checkEcho(t, port, random.IntN(1<<16)); err != nil {
			t.Errorf("%s, cycle %d: %v", name, cycle, err)
		}
		if cycle == cycles {
			return
		}
		drainsBefore, deadline := countDrains(), time.Now().Add(time.Minute)
		harness.Sleep(900 * time.Millisecond)
		for countDrains() == drainsBefore && c.Replicas(name) > 0 {
			if time.Now().After(deadline) {
				t.Errorf("%s, cycle %d: it does not go to sleep", name, cycle)
				return
			}
			harness.Sleep(5 * time.Millisecond)
		}
		harness.Sleep(time.Duration(random.Int64N(int64(time.Millisecond) << random.IntN(7))))
	}
}

func checkIdlePoolLetsFunctionSleep(t *testing.T, c *cluster.Cluster, port int) {
	if os.Getenv("SLIMFAAS_FULL") != "1" {
		t.Skip("the drain waits 30 s for the idle connection; set SLIMFAAS_FULL=1")
	}
	conn, err := dialEdgePort(t, port)
	harness.Must(t, err)
	defer conn.Close()
	if got, err := io.ReadAll(conn); err != nil || string(got) != tcpGreeting {
		t.Errorf("received %q and error %v, want the greeting and a clean close", got, err)
	}
	c.Eventually(30*time.Second, "it sleeps", harness.AsleepCondition(c, "pool"))
	harness.Must(t, checkEcho(t, port, 1))
}

func checkStartTimeoutIsExplained(t *testing.T, c *cluster.Cluster, port int) {
	conn, err := dialEdgePort(t, port)
	harness.Must(t, err)
	defer conn.Close()
	if got, err := io.ReadAll(conn); err != nil || len(got) > 0 {
		t.Errorf("received %q and error %v, want a close", got, err)
	}
	c.Eventually(30*time.Second, "explain has the reason", func() error {
		_, body, err := c.Get(0, "/explain/stuck")
		if !strings.Contains(string(body), "no replica was ready in time") {
			return fmt.Errorf("%s: %w", body, err)
		}
		return nil
	})
}

func checkAsyncPathOnPort(t *testing.T, c *cluster.Cluster, records harness.Records, port int) {
	address := "127.0.0.1:" + strconv.Itoa(port)
	status := harness.SendRawRequest(t, address,
		"POST /hooks/x HTTP/1.1\r\nHost: web.localhost:1\r\nSlimfaas-Edge-Port: 1\r\nContent-Length: 2\r\n\r\nhi")
	if status != http.StatusAccepted {
		t.Fatalf("status %d, want 202", status)
	}
	c.Eventually(30*time.Second, "the call is delivered", func() error {
		requests := records.Requests(t, "web")
		if len(requests) == 0 || requests[0].URI != "/hooks/x" || requests[0].Header.Get("Slimfaas-Edge-Port") != "" {
			return fmt.Errorf("got %+v, want the path unchanged and no internal header", requests)
		}
		return nil
	})
}
