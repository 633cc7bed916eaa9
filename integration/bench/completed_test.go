//go:build bench

package bench

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

var onlyLimit = flag.Int("limit", 0, "measure completed calls at this NumberParallelRequest only: 1, 10 or 64")

// completedCase is a function of TestBenchQueueCompleted.
type completedCase struct {
	limit int // NumberParallelRequest
	// callsPerSecond times -length is the number of calls to send. A fixed number bounds the time to drain the
	// queue, which accepts calls much faster than a function with a low limit can take them.
	callsPerSecond float64
}

func (c completedCase) function() string { return fmt.Sprintf("limit%d", c.limit) }

var completedCases = []completedCase{{64, 6000}, {10, 2000}, {1, 400}}

const (
	completedCallers = 64
	// warmUpCallsPerSlot times a function's limit is the number of calls that open the connections.
	warmUpCallsPerSlot = 16
	// The latency of a lone call is the median of loneCalls calls, sent at loneCallsPerSecond.
	loneCalls, loneCallsPerSecond = 60, 200
)

// programRoles names the columns of CPU time. The front is the edge, or JetStream's gateway and consumer.
var programRoles = [...]string{"Front", "Leader", "Followers"}

// asyncSystem is a running contender that accepts calls over HTTP and delivers them to the reader command.
type asyncSystem struct {
	frontAddr string
	pids      [len(programRoles)][]int
	statsURL  func(function string) string
	// checkEmpty returns an error while the system has not recorded the completion of all calls.
	checkEmpty   func(function string) error
	stack        *localStack // nil for JetStream
	orderingKeys int         // the number of keys over which completeCalls spreads its calls; 0 for none
}

// completedSample is the result of sending a number of calls and waiting until the queue is empty.
type completedSample struct {
	rate      float64                    // completed calls per second
	cpuMicros [len(programRoles)]float64 // per completed call
}

func (s completedSample) totalCPUMicros() (total float64) {
	for _, micros := range s.cpuMicros {
		total += micros
	}
	return total
}

// TestBenchQueueCompleted measures completed async calls per second: wrk sends calls of 1 KiB, and the clock stops
// when the function has received all of them and the queue is empty. In every round each contender starts with
// empty storage and runs alone.
func TestBenchQueueCompleted(t *testing.T) {
	if _, err := exec.LookPath("wrk"); err != nil {
		t.Skip("wrk is not installed")
	}
	contenders := []string{slimFaasContender, jetStreamSyncAlways}
	if *baseBinDir != "" {
		contenders = append(contenders, baseContender)
	}
	contenders = slices.DeleteFunc(contenders, func(c string) bool { return *onlyContender != "" && c != *onlyContender })
	cases := slices.DeleteFunc(slices.Clone(completedCases), func(c completedCase) bool {
		return *onlyLimit != 0 && c.limit != *onlyLimit
	})
	results, loneCallMs := completedResults{}, map[string][]float64{}
	order := slices.Clone(contenders)
	for round := range *rounds {
		for _, contender := range order {
			ok := t.Run(fmt.Sprintf("round-%d-%s", round+1, contender), func(t *testing.T) {
				system := startAsyncSystem(t, contender, cases)
				for _, c := range cases {
					system.completeCalls(t, c.function(), warmUpCallsPerSlot*c.limit)
					entriesBefore := system.raftEntries(t)
					calls := int(c.callsPerSecond * measureDuration.Seconds())
					s := system.completeCalls(t, c.function(), calls)
					key := completedKey{contender, c.limit}
					results[key] = append(results[key], s)
					t.Logf("%-21s limit %2d: %6.0f/s, µs per call %.0f, Raft entries per call %.3f", contender, c.limit,
						s.rate, s.cpuMicros, (system.raftEntries(t)-entriesBefore)/float64(calls))
				}
				if system.stack != nil {
					function := cases[0].function()
					system.stack.submitAtRate(t, function, loneCallsPerSecond, loneCalls)
					latenciesMs := deliveryLatenciesMs(system.stack.waitForDeliveries(t, function, loneCalls))
					loneCallMs[contender] = append(loneCallMs[contender], figures.Median(latenciesMs))
					t.Logf("%-21s lone call: %.2f ms", contender, figures.Median(latenciesMs))
				}
			})
			if !ok {
				t.FailNow()
			}
		}
		slices.Reverse(order)
	}
	results.printTable(contenders, cases)
	if *onlyContender != "" {
		return
	}
	results.report(cases)
	if *baseBinDir != "" {
		figures.PrintAgainstBase(os.Stdout, "lone_call_ms", figures.SmallerIsBetter, loneCallMs[slimFaasContender],
			loneCallMs[baseContender])
	}
}

func startAsyncSystem(t *testing.T, contender string, cases []completedCase) *asyncSystem {
	t.Helper()
	if contender == jetStreamSyncAlways {
		return startJetStreamSystem(t, cases)
	}
	var manifest strings.Builder
	for _, c := range cases {
		fmt.Fprintf(&manifest, `  %s:
    command: [%q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/NumberParallelRequest: "%[3]d"
      SlimFaas/NumberParallelRequestPerPod: "%[3]d"
      SlimFaas/ReplicasMin: "1"
    health:
      path: /health
`, c.function(), filepath.Join(programDir, "reader"), c.limit)
	}
	c := cluster.Start(t, cluster.Options{
		Programs:  binDirsByContender()[contender],
		Functions: manifest.String(),
		Env:       []string{"LOG_LEVEL=warn"},
	})
	stack := &localStack{Cluster: c, edgeAddr: strings.TrimPrefix(c.URL(0), "http://")}
	for _, benchCase := range cases {
		stack.wakeFunction(t, benchCase.function())
	}
	leader := c.QueueLeader(0)
	var followers []int
	for _, name := range c.Names("queue-") {
		if name != leader {
			followers = append(followers, c.PID(name))
		}
	}
	return &asyncSystem{
		frontAddr:  stack.edgeAddr,
		stack:      stack,
		pids:       [...][]int{{c.PID("edge-0")}, {c.PID(leader)}, followers},
		statsURL:   func(function string) string { return c.URL(0) + "/function/" + function + "/stats" },
		checkEmpty: func(function string) error { return checkQueueEmpty(c, function) },
	}
}

// checkQueueEmpty returns an error while a function has async calls that are not completed.
func checkQueueEmpty(c *cluster.Cluster, function string) error {
	for _, state := range []string{"Queued", "Running"} {
		status, body, err := c.Get(0, "/async-calls?limit=1&function="+function+"&state="+state)
		if err != nil || status != 200 || bytes.Contains(body, []byte(`"Id"`)) {
			return errors.Join(err, fmt.Errorf("%s calls: %d %s", state, status, body))
		}
	}
	return nil
}

// startJetStreamSystem starts JetStream with a consumer and a function for each case. The consumers run in the
// gateway's process, as an edge both accepts and delivers calls.
func startJetStreamSystem(t *testing.T, cases []completedCase) *asyncSystem {
	t.Helper()
	functionURLs := map[string]string{}
	var consumers []string
	for _, c := range cases {
		port := freePorts(t, 1)[0]
		t.Setenv("PORT", port)
		startProgram(t, "reader")
		functionURLs[c.function()] = "http://127.0.0.1:" + port
		consumers = append(consumers, fmt.Sprintf("%s,%d,%s", c.function(), c.limit, functionURLs[c.function()]))
	}
	p := startPeer(t, "always", consumers...)
	conn, err := nats.Connect(p.leaderURL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := conn.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	leader := int(conn.ConnectedServerName()[1] - '0')
	system := &asyncSystem{
		frontAddr: p.gatewayAddr,
		pids: [...][]int{
			{p.pids[peerNodes]}, {p.pids[leader]}, slices.Delete(slices.Clone(p.pids[:peerNodes]), leader, leader+1),
		},
		statsURL: func(function string) string { return functionURLs[function] + "/stats" },
		checkEmpty: func(function string) error {
			info, err := js.ConsumerInfo("CALLS", function)
			if err == nil && (info.NumPending > 0 || info.NumAckPending > 0) {
				err = fmt.Errorf("%d calls queued and %d running", info.NumPending, info.NumAckPending)
			}
			return err
		},
	}
	for _, url := range append([]string{"http://" + p.gatewayAddr}, slices.Collect(maps.Values(functionURLs))...) {
		pollUntilNil(t, url+" listens", 10*time.Millisecond, func() error {
			resp, err := cluster.Client.Get(url)
			if err == nil {
				err = resp.Body.Close()
			}
			return err
		})
	}
	return system
}

// raftEntries returns the number of entries that SlimFaas's leader has written, or 0 for JetStream.
func (s *asyncSystem) raftEntries(t *testing.T) float64 {
	t.Helper()
	if s.stack == nil {
		return 0
	}
	return s.stack.scrapeMetrics(t, s.stack.QueueLeader(0))["slimfaas_raft_log_entries_total"]
}

// numberedCallsScript makes wrk send as many calls as its first argument says, and exit when all are accepted.
// A body starts with the call's number in eight digits. To check the script, wrk builds one request that it does not
// send, which gets number 0.
const numberedCallsScript = `
local total, built, accepted = 0, -1, 0
local heads, tail = {}
function init(args)
  total = tonumber(args[1])
  local bytes = {}
  for i = 1, 1016 do bytes[i] = string.char(math.random(0, 255)) end
  tail = table.concat(bytes)
  local keys = tonumber(args[2])
  for i = 1, math.max(keys, 1) do
    if keys > 0 then wrk.headers["SlimFaas-Ordering-Key"] = "key-" .. i end
    heads[i] = wrk.format("POST", nil, nil, string.rep("x", 1024)):sub(1, -1025)
  end
end
function request()
  built = built + 1
  if built > total then return "" end
  return heads[built % #heads + 1] .. string.format("%08d", built) .. tail
end
function response(status, headers, body)
  if status ~= 202 then print(status, body); os.exit(1) end
  accepted = accepted + 1
  if accepted == total then print("all accepted"); os.exit(0) end
end
`

// completeCalls sends calls to a function and waits until the queue is empty. It fails the test unless the function
// has received each call exactly once.
func (s *asyncSystem) completeCalls(t *testing.T, function string, calls int) (result completedSample) {
	t.Helper()
	script := filepath.Join(t.TempDir(), "calls.lua")
	if err := os.WriteFile(script, []byte(numberedCallsScript), 0o600); err != nil {
		t.Fatal(err)
	}
	var cpuBefore [len(programRoles)]time.Duration
	for i, pids := range s.pids {
		cpuBefore[i] = totalCPUTime(pids)
	}
	startedAt := time.Now()
	out, err := exec.CommandContext(t.Context(), "wrk", "-t1", fmt.Sprint("-c", completedCallers),
		fmt.Sprint("-d", drainTimeout.Seconds()), "-s", script, "http://"+s.frontAddr+"/async-function/"+function+"/work",
		"--", strconv.Itoa(calls), strconv.Itoa(s.orderingKeys)).CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("all accepted")) {
		t.Fatalf("wrk did not get 202 for all %d calls: %v\n%s", calls, err, out)
	}
	var deliveries []delivery
	pollUntilNil(t, "the function has received all calls", 10*time.Millisecond, func() error {
		deliveries = append(deliveries, fetchDeliveries(t, s.statsURL(function))...)
		if len(deliveries) < calls {
			return fmt.Errorf("%d of %d", len(deliveries), calls)
		}
		return nil
	})
	pollUntilNil(t, "the queue is empty", time.Millisecond, func() error { return s.checkEmpty(function) })
	result.rate = float64(calls) / time.Since(startedAt).Seconds()
	for i, pids := range s.pids {
		result.cpuMicros[i] = float64((totalCPUTime(pids) - cpuBefore[i]).Microseconds()) / float64(calls)
	}
	checkEachCallArrivedOnce(t, append(deliveries, fetchDeliveries(t, s.statsURL(function))...), calls)
	return result
}

func pollUntilNil(t *testing.T, description string, interval time.Duration, check func() error) {
	t.Helper()
	if err := testkit.Poll(t.Context(), drainTimeout, interval, check); err != nil {
		t.Fatalf("waiting until %s: %v", description, err)
	}
}

// fetchDeliveries returns the deliveries that the reader command has recorded since the previous call.
func fetchDeliveries(t *testing.T, statsURL string) []delivery {
	t.Helper()
	resp, err := cluster.Client.Get(statsURL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var stats struct{ Reads []delivery }
	if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil {
		t.Fatalf("reading %s (%s): %v", statsURL, resp.Status, err)
	}
	return stats.Reads
}

func checkEachCallArrivedOnce(t *testing.T, deliveries []delivery, calls int) {
	t.Helper()
	arrivals := map[string]int{}
	for _, d := range deliveries {
		// The reader takes a body's first eight bytes for the time at which it was sent.
		arrivals[string(binary.BigEndian.AppendUint64(nil, uint64(d.AtNs-d.TookNs)))]++
	}
	for n := 1; n <= calls; n++ {
		if count := arrivals[fmt.Sprintf("%08d", n)]; count != 1 {
			t.Fatalf("call %d of %d arrived %d times", n, calls, count)
		}
	}
}

type completedKey struct {
	contender string
	limit     int
}

// completedResults holds one sample for each round.
type completedResults map[completedKey][]completedSample

func (r completedResults) byRound(contender string, limit int, metric func(completedSample) float64) []float64 {
	var values []float64
	for _, s := range r[completedKey{contender, limit}] {
		values = append(values, metric(s))
	}
	return values
}

func completedRate(s completedSample) float64 { return s.rate }

// printTable prints the medians as a Markdown table.
func (r completedResults) printTable(contenders []string, cases []completedCase) {
	fmt.Printf("\nCompleted calls, %d callers, medians of %d alternating rounds\n\n", completedCallers, *rounds)
	fmt.Printf("| `NumberParallelRequest` | System | Completed per second | CPU time per call, µs | %s |\n",
		strings.Join(programRoles[:], " | "))
	fmt.Println(strings.Repeat("|---", 4+len(programRoles)) + "|")
	names := map[string]string{slimFaasContender: "SlimFaas", jetStreamSyncAlways: "JetStream", baseContender: "Base"}
	for _, c := range cases {
		for _, contender := range contenders {
			median := func(metric func(completedSample) float64) float64 {
				return figures.Median(r.byRound(contender, c.limit, metric))
			}
			fmt.Printf("| %d | %s | %.0f | %.0f |", c.limit, names[contender], median(completedRate),
				median(completedSample.totalCPUMicros))
			for i := range programRoles {
				fmt.Printf(" %.0f |", median(func(s completedSample) float64 { return s.cpuMicros[i] }))
			}
			fmt.Println()
		}
	}
	fmt.Println()
}

// report prints the result lines, with the median of the per-round ratios.
func (r completedResults) report(cases []completedCase) {
	rates := func(contender string, limit int) (perRound samples) {
		for _, rate := range r.byRound(contender, limit, completedRate) {
			perRound = append(perRound, sample{rate: rate})
		}
		return perRound
	}
	for _, c := range cases {
		name := fmt.Sprintf("completed_%d", c.limit)
		if c.limit == completedCallers {
			reportRoundsAtLeast(name, jetStreamSyncAlways, rates(slimFaasContender, c.limit),
				rates(jetStreamSyncAlways, c.limit), 1)
		}
		if *baseBinDir == "" {
			continue
		}
		reportAgainstBase(name, figures.LargerIsBetter, rates(slimFaasContender, c.limit), rates(baseContender, c.limit),
			rateOf)
		figures.PrintAgainstBase(os.Stdout, name+"_cpu_us", figures.SmallerIsBetter,
			r.byRound(slimFaasContender, c.limit, completedSample.totalCPUMicros),
			r.byRound(baseContender, c.limit, completedSample.totalCPUMicros))
	}
}
