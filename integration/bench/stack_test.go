//go:build bench

package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// functionsManifest declares the functions of the queue benchmarks. "sink" never becomes ready, so its calls
// stay queued. The others run the reader command: "reads" and "burst" respond at once, "slow" takes a second
// per call and ten calls at a time, and "later" is not ready until its ready file exists.
const functionsManifest = `  sink:
    command: ["sleep", "1000000"]
    annotations:
      SlimFaas/Function: "true"
    health:
      path: /health
  reads:
    command: [%[1]q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/NumberParallelRequest: "256"
      SlimFaas/NumberParallelRequestPerPod: "256"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"
    health:
      path: /health
  burst:
    command: [%[1]q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/NumberParallelRequest: "64"
      SlimFaas/NumberParallelRequestPerPod: "64"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"
    health:
      path: /health
  slow:
    command: [%[1]q]
    environment:
      TAKES: 1s
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"
    health:
      path: /health
  later:
    command: [%[1]q]
    environment:
      READY_FILE: %[2]q
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/NumberParallelRequest: "256"
      SlimFaas/NumberParallelRequestPerPod: "256"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"
    health:
      path: /health
`

// localStack is a running SlimFaas with three queue nodes, an edge and a scaler.
type localStack struct {
	*cluster.Cluster
	edgeAddr  string // host:port
	readyFile string // creating it makes the function "later" ready
}

func startStack(t *testing.T, env ...string) *localStack {
	t.Helper()
	return startStackFrom(t, "", env...)
}

// startStackFrom starts a stack from the binaries in dir, or from those under test if dir is empty.
func startStackFrom(t *testing.T, dir string, env ...string) *localStack {
	t.Helper()
	readyFile := filepath.Join(t.TempDir(), "open")
	c := cluster.Start(t, cluster.Options{
		Programs:  dir,
		Functions: fmt.Sprintf(functionsManifest, filepath.Join(programDir, "reader"), readyFile),
		Env: append([]string{
			"LOG_LEVEL=warn", fmt.Sprintf("QUEUE_PROFILE=%t", *profileDir != ""),
			fmt.Sprintf("EDGE_PROFILE=%t", *profileDir != ""),
		}, env...),
	})
	return &localStack{c, strings.TrimPrefix(c.URL(0), "http://"), readyFile}
}

// measureClient measures the accept rate through the queue's own client, bypassing the edge.
func (l *localStack) measureClient(t *testing.T, callers int, warmUpDuration, duration time.Duration) sample {
	t.Helper()
	return l.measureClientFor(t, "sink", callers, warmUpDuration, duration, func(uuid.UUID) {})
}

// measureClientFor is like measureClient for the given function. It calls onAccept concurrently for each
// accepted call.
func (l *localStack) measureClientFor(
	t *testing.T, function string, callers int, warmUpDuration, duration time.Duration, onAccept func(uuid.UUID),
) sample {
	t.Helper()
	client := l.newQueueClient(t)
	defer client.Close()
	return l.measureWithRaftStats(t, measuredFraction(warmUpDuration, duration), func() sample {
		return generateLoad(t, callers, warmUpDuration, duration, func(int) (callFunc, func()) {
			return func(ctx context.Context, n int) error {
				id, err := submitCall(ctx, client, function, n)
				if err == nil {
					onAccept(id)
				}
				return err
			}, func() {}
		})
	})
}

// newQueueClient returns a client that authenticates as an edge.
func (l *localStack) newQueueClient(t *testing.T) *queueclient.Client {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(l.State, "secrets", "token-edge"))
	if err != nil {
		t.Fatal(err)
	}
	var endpoints []string
	for name, ports := range l.Ports() {
		if strings.HasPrefix(name, "queue-") {
			endpoints = append(endpoints, fmt.Sprintf("http://127.0.0.1:%d", ports["api"]))
		}
	}
	return queueclient.New(queueclient.Options{
		Endpoints: endpoints,
		Token:     strings.TrimSpace(string(token)),
		Name:      "bench",
	})
}

// submitCall submits a caller's n-th call to the queue.
func submitCall(ctx context.Context, client *queueclient.Client, function string, n int) (uuid.UUID, error) {
	id := uuid.NewV7()
	result, err := client.Do(ctx, &wire.Op{
		Op: &wire.Op_Accept{Accept: &wire.Accept{Id: id[:], Function: function, Payload: encodedRequest(n)}},
	})
	if err == nil && result.GetCode() != wire.Code_CODE_OK {
		err = fmt.Errorf("%v: %s", result.GetCode(), result.GetDetail())
	}
	return id, err
}

// encodedRequests returns requests in the form in which an edge stores them. They are encoded in advance
// because the NATS publishers in the comparison have nothing to encode either.
var encodedRequests = sync.OnceValue(func() [][]byte {
	requests := make([][]byte, 256)
	for i := range requests {
		raw, err := proto.Marshal(&wire.StoredRequest{Method: http.MethodPost, Path: "/", Body: payloadFor(i)})
		if err != nil {
			panic(err)
		}
		requests[i] = raw
	}
	return requests
})

// encodedRequest returns a caller's n-th request. The result is shared and must not be modified.
func encodedRequest(n int) []byte {
	requests := encodedRequests()
	return requests[n%len(requests)]
}

// measureHTTP measures the accept rate through the edge.
func (l *localStack) measureHTTP(t *testing.T, callers int, warmUpDuration, duration time.Duration) sample {
	t.Helper()
	return l.measureWithRaftStats(t, measuredFraction(warmUpDuration, duration), func() sample {
		return generateAsyncHTTPLoad(t, l.edgeAddr, callers, warmUpDuration, duration)
	})
}

// measureWithRaftStats is like measureWithCPU, and also records the leader's fsyncs and Raft entries per call,
// warm-up included.
func (l *localStack) measureWithRaftStats(t *testing.T, fraction float64, measure func() sample) sample {
	t.Helper()
	leader := l.QueueLeader(0)
	before := l.scrapeMetrics(t, leader)
	wait := l.startProfiling(t)
	var pids []int
	for _, name := range append(l.Names("queue-"), "edge-0", "scaler-0") {
		pids = append(pids, l.PID(name))
	}
	s := measureWithCPU(pids, fraction, measure)
	wait()
	after := l.scrapeMetrics(t, leader)
	calls := after["slimfaas_async_accepted_total"] - before["slimfaas_async_accepted_total"]
	s.fsyncsPerCall = (after["slimfaas_raft_log_fsyncs_total"] - before["slimfaas_raft_log_fsyncs_total"]) / calls
	s.raftEntriesPerCall = (after["slimfaas_raft_log_entries_total"] - before["slimfaas_raft_log_entries_total"]) / calls
	return s
}

// startProfiling collects CPU and allocation profiles from the queue nodes and the edge if -profiles is set.
func (l *localStack) startProfiling(t *testing.T) (wait func()) {
	t.Helper()
	var downloads sync.WaitGroup
	if *profileDir == "" {
		return downloads.Wait
	}
	leader := l.QueueLeader(0)
	for _, name := range append(l.Names("queue-"), "edge-0") {
		role := map[string]string{leader: "leader", "edge-0": "edge"}[name]
		if role == "" {
			role = "follower"
		}
		file := filepath.Join(*profileDir, fmt.Sprintf("%s-%s.%d.pprof", role, name, time.Now().UnixMilli()))
		for profileName, suffix := range map[string]string{"profile": "", "allocs": ".allocs"} {
			url := fmt.Sprintf("http://127.0.0.1:%d/debug/pprof/%s?seconds=%d", l.Ports()[name]["admin"], profileName,
				int((*measureDuration + warmUp).Seconds()))
			downloads.Go(func() {
				if err := downloadFile(t.Context(), url, file+suffix); err != nil {
					t.Errorf("profiling %s: %v", name, err)
				}
			})
		}
	}
	return downloads.Wait
}

func downloadFile(ctx context.Context, url, file string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, raw)
	}
	return os.WriteFile(file, raw, 0o600)
}

// scrapeMetrics returns the named process's metrics, each summed over its labels.
func (l *localStack) scrapeMetrics(t *testing.T, name string) map[string]float64 {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		fmt.Sprintf("http://127.0.0.1:%d/metrics", l.Ports()[name]["admin"]), nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	values := map[string]float64{}
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		if i := strings.IndexByte(lines.Text(), '}'); i > 0 {
			key, value = lines.Text()[:i], strings.TrimSpace(lines.Text()[i+1:])
		}
		key, _, _ = strings.Cut(key, "{")
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			values[key] += v
		}
	}
	return values
}
