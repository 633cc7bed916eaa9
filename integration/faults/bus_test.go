package faults

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// queuePollInterval is how often the scaler polls the queue. It bounds how late async calls are without the
// bus.
const queuePollInterval = 2 * time.Second

// startWithBusLinks starts a cluster whose edges and scalers reach the bus through fault-injecting proxies.
func startWithBusLinks(t *testing.T, functions string) (*cluster.Cluster, *cluster.BusLinks) {
	t.Helper()
	links := cluster.NewBusLinks(t, 3)
	c := cluster.New(t, cluster.Options{
		Edges:     2,
		Scalers:   2,
		Functions: functions,
		Prelude: map[string]string{
			"edge": links.Prelude("EDGE"), "scaler": links.Prelude("SCALER"),
		},
	})
	links.Attach(c)
	c.Run()
	return c, links
}

// Without the bus, calls to awake functions continue, and async calls to sleeping functions are delayed by at most one
// poll interval. The outage is detected after 3 s, and cold starts may then begin 3 s late.
func TestChaosB1BusOutage(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	rec := harness.NewRecords(t)
	longIdleTimeout := map[string]string{"TimeoutSecondBeforeSetReplicasMin": "600"}
	rounds := chaos.ChooseSize(2, 20)
	functions := []harness.Function{{Name: "warm", Annotations: map[string]string{"ReplicasMin": "1"}}}
	for i := range 2*rounds + 1 {
		functions = append(functions, harness.Function{Name: fmt.Sprintf("cold%d", i), Annotations: longIdleTimeout})
	}
	c, links := startWithBusLinks(t, rec.FunctionsYAML(functions...))
	harness.WaitForReadyEverywhere(t, c, "warm", 1)

	// timeColdDelivery returns how long an async call takes to reach a sleeping function.
	timeColdDelivery := func(i int) time.Duration {
		name := fmt.Sprintf("cold%d", i)
		start := time.Now()
		a := harness.Enqueue(c, i%2, name, "0-0", "")
		if a.Outcome != history.OK {
			t.Fatalf("async call to %s = %+v, want it accepted", name, a)
		}
		c.Eventually(20*time.Second, name+" has its call", func() error {
			if len(rec.Requests(t, name)) == 0 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		return time.Since(start)
	}
	var latenciesWithBus, latenciesWithoutBus []time.Duration
	for i := range rounds {
		latenciesWithBus = append(latenciesWithBus, timeColdDelivery(i))
	}

	stop := make(chan struct{})
	var calls atomic.Int64
	var wg sync.WaitGroup
	for edge := range 2 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				status, body, err := c.Get(edge, "/function/warm/")
				if err := harness.CheckStatus(status, 200, body, err); err != nil {
					t.Errorf("a warm call without the bus: %v", err)
					return
				}
				calls.Add(1)
				harness.Sleep(5 * time.Millisecond)
			}
		})
	}
	links.Cut()
	cutAt := time.Now()
	// edges poll the function table only after 3 s without bus messages
	firstLatencyAfterCut := timeColdDelivery(2 * rounds)
	harness.Sleep(time.Until(cutAt.Add(3500 * time.Millisecond)))
	for i := range rounds {
		latenciesWithoutBus = append(latenciesWithoutBus, timeColdDelivery(rounds+i))
		// Vary the phase within the poll interval.
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, time.Second))
	}
	if chaos.IsFullSize { // keep the bus down for longer than any timeout that depends on it
		harness.Sleep(time.Until(cutAt.Add(time.Duration(chaos.ChooseSize(0, 300)) * time.Second)))
	}
	links.Heal()
	harness.Sleep(2 * time.Second) // load after the fault
	close(stop)
	wg.Wait()
	t.Logf("%d warm calls in %v without the bus; from 202 to the function: with the bus %v, just cut %v, without %v",
		calls.Load(), time.Since(cutAt).Round(time.Second), latenciesWithBus, firstLatencyAfterCut, latenciesWithoutBus)
	extraDelay := testkit.Percentile(latenciesWithoutBus, 100) - testkit.Percentile(latenciesWithBus, 50)
	const startTime = time.Second // allowed for the function to start
	chaos.CheckDuration(t, "b1_delay_without_the_bus", extraDelay, queuePollInterval+startTime)
	firstExtraDelay := firstLatencyAfterCut - testkit.Percentile(latenciesWithBus, 50)
	chaos.CheckDuration(t, "b1_delay_right_after_the_cut", firstExtraDelay, queuePollInterval+3*time.Second+startTime)
	for i := range 2*rounds + 1 {
		harness.WaitForEmptyQueue(c, fmt.Sprintf("cold%d", i), 20*time.Second)
	}
}

// The system still works when about a third of the bus messages are dropped, a third duplicated and a third reordered.
// Calls must arrive once, and functions must still go to sleep. To tolerate loss, edges repeat a changed load report
// for 2 s, and repeat drain reports every second.
func TestChaosB2UnreliableBus(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	rec := harness.NewRecords(t)
	c, links := startWithBusLinks(t, rec.FunctionsYAML(
		harness.Function{
			Name: "work",
			Annotations: map[string]string{
				"TimeoutSecondBeforeSetReplicasMin": "2", "NumberParallelRequest": "16", "NumberParallelRequestPerPod": "16",
			},
		},
		harness.Function{Name: "cold", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "2"}},
	))
	links.InjectFaults(cluster.MessageFaults{Lose: 0.3, Double: 0.3, Reorder: 0.3})
	var ledger history.Ledger
	for round := range chaos.ChooseSize(1, 20) {
		for i := range 100 {
			ledger.Add(harness.Enqueue(c, i%2, "work", fmt.Sprintf("%d-%d", round, i), "&ms=5"))
		}
		status, body, err := c.Get(1, "/function/cold/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Errorf("a cold call: %v", err)
		}
		c.Eventually(30*time.Second, "both sleep again", func() error {
			return errors.Join(harness.AsleepCondition(c, "work")(), harness.AsleepCondition(c, "cold")())
		})
	}
	report := harness.CheckLedger(t, c, rec, "work", &ledger)
	if report.Again > 0 {
		t.Errorf("%d deliveries were repeated although no process died", report.Again)
	}
	if interrupted := rec.InterruptedRequests(t, "work"); len(interrupted) > 0 {
		t.Errorf("%d calls were interrupted by a sleep", len(interrupted))
	}
	t.Logf("%d messages lost, %d doubled, %d reordered", links.Lost.Load(), links.Doubled.Load(), links.Reordered.Load())
	if links.Lost.Load() == 0 || links.Doubled.Load() == 0 || links.Reordered.Load() == 0 {
		t.Error("no fault was injected, so the test proves nothing")
	}
}

// testBusRejectsUnauthenticatedPeers checks that clients and routes with missing or wrong credentials, or that do not
// speak the protocol, are rejected and logged. They must be disconnected within 5 s.
func testBusRejectsUnauthenticatedPeers(t *testing.T, c *cluster.Cluster) {
	ports := c.Ports()["queue-0"]
	password, err := os.ReadFile(filepath.Join(c.State, "secrets", "routes.password"))
	if err != nil {
		t.Fatal(err)
	}
	const subscribeAll = "SUB slimfaas.> 1\r\nSUB > 2\r\nPING\r\n"
	for name, s := range map[string]struct {
		port    int
		payload string
	}{
		"no credentials": {ports["bus"], `CONNECT {"verbose":false,"protocol":1}` + "\r\n" + subscribeAll},
		"wrong user":     {ports["bus"], `CONNECT {"user":"edge","pass":"edge"}` + "\r\n" + subscribeAll},
		"routes' password as client": {ports["bus"],
			fmt.Sprintf(`CONNECT {"user":"routes","pass":%q}`, strings.TrimSpace(string(password))) + "\r\n" + subscribeAll},
		"nkey without a signature": {ports["bus"],
			`CONNECT {"nkey":"UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4","sig":"AAAA"}` + "\r\n" + subscribeAll},
		"no CONNECT on the bus":    {ports["bus"], subscribeAll},
		"plain TCP on the routes":  {ports["routes"], "GET / HTTP/1.1\r\nHost: queue\r\n\r\n"},
		"route without a password": {ports["routes"], forgedRouteHandshake("", "")},
		"route with a wrong one":   {ports["routes"], forgedRouteHandshake("routes", "guess")},
	} {
		checkBusRejects(t, name, s.port, s.payload)
	}
	c.Eventually(5*time.Second, "the node has logged the rejections", func() error {
		log := c.Log("queue-0")
		for _, want := range []string{"cid:", "rid:"} { // a client connection and a route connection
			if !slices.ContainsFunc(strings.Split(log, "\n"), func(l string) bool {
				return strings.Contains(l, want) && strings.Contains(strings.ToLower(l), "authentication error")
			}) {
				return fmt.Errorf("the log of queue-0 has no authentication error of a %q", want)
			}
		}
		return nil
	})
	harness.WaitForHealthyQueue(c, 5*time.Second)
}

// forgedRouteHandshake returns the NATS server-to-server handshake of a made-up server that subscribes to
// announcements of the function table.
func forgedRouteHandshake(user, password string) string {
	return fmt.Sprintf(
		"CONNECT {\"echo\":true,\"verbose\":false,\"pedantic\":false,\"user\":%q,\"pass\":%q,\"tls_required\":false,\"name\":\"FORGED\",\"cluster\":\"slimfaas\",\"headers\":true,\"dynamic\":false}\r\n"+
			"INFO {\"server_id\":\"FORGED\",\"server_name\":\"queue-9\",\"version\":\"2.15.2\",\"proto\":1,\"host\":\"127.0.0.1\",\"port\":1,\"cluster\":\"slimfaas\",\"headers\":true,\"max_payload\":65536}\r\n"+
			"PING\r\nRS+ slimfaas slimfaas.table.digest\r\n", user, password)
}

// checkBusRejects sends data to a port. It checks that the server closes the connection within 5 s and sends
// nothing but its greeting.
func checkBusRejects(t *testing.T, name string, port int, send string) {
	t.Helper()
	dialer := net.Dialer{Timeout: testkit.Deadline}
	conn, err := dialer.DialContext(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		t.Errorf("%s: connecting to the bus: %v", name, err)
		return
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(send)); err != nil {
		t.Errorf("%s: writing to the bus: %v", name, err)
		return
	}
	if err := conn.SetReadDeadline(time.Now().Add(testkit.Timeout(5 * time.Second))); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		word, _, _ := strings.Cut(lines.Text(), " ")
		switch word {
		case "PONG", "PING", "MSG", "RMSG", "RS+", "+OK":
			t.Errorf("%s was served: %s", name, lines.Text())
			return
		}
	}
	if err := lines.Err(); err != nil && strings.Contains(err.Error(), "timeout") {
		t.Errorf("%s: the connection is still open", name)
	}
}

// Functions crash on a poison call (one that kills the process each time), and edges are killed while they
// deliver calls. Interrupted calls must be delivered again, and a poison call must become a dead letter after
// exactly its maximum number of attempts.
func TestChaosQ19ConsumersCrash(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	rec := harness.NewRecords(t)
	annotations := map[string]string{
		"ReplicasMin": "1", "NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8",
		"Configuration": `{"DefaultAsync":{"TimeoutRetries":[1,1],"HttpTimeout":30}}`,
	}
	c := cluster.Start(t, cluster.Options{
		Edges: 2,
		Functions: rec.FunctionsYAML(harness.Function{Name: "work", Annotations: annotations},
			harness.Function{Name: "poison", Annotations: annotations}),
	})
	harness.WaitForReadyEverywhere(t, c, "work", 1)
	harness.WaitForReadyEverywhere(t, c, "poison", 1)
	var ledger history.Ledger
	poisonCallCount := chaos.ChooseSize(2, 50)
	var ids []string
	for i := range poisonCallCount {
		a := harness.Enqueue(c, 1, "poison", fmt.Sprintf("%d-0", i), "&die=1&ms=20")
		if a.Outcome != history.OK {
			t.Fatalf("async call %d to poison = %+v, want it accepted", i, a)
		}
		ids = append(ids, a.ID)
	}
	killCount := chaos.ChooseSize(2, 50)
	for i := range killCount {
		hold := harness.NewHold(t)
		for j := range 20 {
			ledger.Add(harness.Enqueue(c, 1, "work", fmt.Sprintf("%d-%d", i, j), hold.Query()))
		}
		hold.WaitForCalls(rec, "work", 1)
		victim := "edge-0"
		if chaos.IntN(2) == 0 {
			victim = "fn-work-0"
		}
		if pid := c.PID(victim); pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the process may be restarting
		}
		hold.Release()
	}
	report := harness.CheckLedger(t, c, rec, "work", &ledger)
	if maxRepeats := killCount * 8; report.Again > maxRepeats {
		t.Errorf("%d deliveries were repeated after %d deaths, each with at most 8 in flight", report.Again, killCount)
	}
	// Up to 30 s of backoff per crash.
	counts := harness.WaitForEmptyQueue(c, "poison", time.Minute+time.Duration(poisonCallCount)*30*time.Second)
	if int(counts.Dead) != poisonCallCount {
		t.Errorf("of %d poison calls %+v", poisonCallCount, counts)
	}
	for i, id := range ids {
		status, body, err := c.Get(1, "/async-calls/"+id)
		if err := harness.CheckStatus(status, 200, body, err); err != nil ||
			!strings.Contains(string(body), `"State":"Dead"`) || !strings.Contains(string(body), `"Tries":3,"MaxTries":3`) {
			t.Errorf("poison call %d = %s, %v, want 200 with the state Dead after 3 of 3 attempts", i, body, err)
		}
	}
}
