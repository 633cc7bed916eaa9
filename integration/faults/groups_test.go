package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	groupMinStay      = time.Second
	groupMaxWait      = 2 * time.Second
	groupDrainTimeout = 2 * time.Second
)

// startGroup starts a stack whose functions form one exclusive group. Each of them locks the same file.
func startGroup(t testing.TB, options cluster.Options, names ...string) (*cluster.Cluster, harness.Records) {
	t.Helper()
	records, lockFile := harness.NewRecords(t), filepath.Join(t.TempDir(), "gpu")
	var members []harness.Function
	for _, name := range names {
		members = append(members, harness.Function{
			Name: name,
			Env:  map[string]string{"LOCK_FILE": lockFile, "RECORD_END": "1"},
			Annotations: map[string]string{
				"ExclusiveGroup": "gpu0", "ExclusiveMinStay": groupMinStay.String(), "ExclusiveMaxWait": groupMaxWait.String(),
			},
		})
	}
	options.Functions = records.FunctionsYAML(members...)
	options.Env = []string{"SCALER_IDLE_DRAIN_TIMEOUT=" + groupDrainTimeout.String()}
	return cluster.Start(t, options), records
}

// eventTimes returns when the functions recorded an event of the given phase, in order.
func eventTimes(t testing.TB, records harness.Records, phase string, names ...string) (times []time.Time) {
	t.Helper()
	for _, name := range names {
		for _, record := range records.All(t, name) {
			if record.Phase == phase {
				times = append(times, time.UnixMilli(record.AtMs))
			}
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

func callMember(t testing.TB, c *cluster.Cluster, edgeIndex int, name, query string) {
	t.Helper()
	status, body, err := c.Get(edgeIndex, "/function/"+name+"/?"+query)
	if err := harness.CheckStatus(status, http.StatusOK, body, err); err != nil {
		t.Errorf("calling %s: %v", name, err)
	}
}

// Three members take turns under random sync and async calls, while leading scalers and queue leaders are killed
// and paused. Their lock must never be contended, no call may be lost, and no caller may wait beyond the bound.
func TestChaosGroupMembersNeverOverlap(t *testing.T) {
	harness.TimedParallel(t)
	chaos, names := harness.NewChaos(t), []string{"llm", "speech", "image"}
	c, records := startGroup(t, cluster.Options{Scalers: 2, Edges: 2}, names...)
	ledgers := map[string]*history.Ledger{"llm": {}, "speech": {}, "image": {}}
	var mu sync.Mutex
	var longestWait time.Duration
	var calls sync.WaitGroup
	stop, random := make(chan struct{}), newSeededRand(t)
	stopCalls := sync.OnceFunc(func() { close(stop); calls.Wait() })
	defer stopCalls()
	calls.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(random.IntN(200)) * time.Millisecond):
			}
			name, edgeIndex, query := names[random.IntN(len(names))], random.IntN(2), fmt.Sprint("ms=", random.IntN(300))
			if random.IntN(2) == 0 {
				calls.Go(func() { ledgers[name].Add(harness.Enqueue(c, edgeIndex, name, fmt.Sprint("call", n), "&"+query)) })
				continue
			}
			calls.Go(func() {
				startedAt := time.Now()
				callMember(t, c, edgeIndex, name, query)
				mu.Lock()
				defer mu.Unlock()
				longestWait = max(longestWait, time.Since(startedAt))
			})
		}
	})
	awaitTurns := func(n int) {
		want := len(eventTimes(t, records, "locked", names...)) + n
		c.Eventually(2*time.Minute, "the members take turns", func() error {
			if got := len(eventTimes(t, records, "locked", names...)); got < want {
				return fmt.Errorf("%d of %d turns", got, want)
			}
			return nil
		})
	}
	awaitTurns(1)
	end := time.Now().Add(time.Duration(chaos.ChooseSize(0, 600)) * time.Second)
	for isFirst := true; isFirst || time.Now().Before(end); isFirst = false {
		harness.Sleep(chaos.RandomDuration(0, groupMaxWait)) // so that faults hit every phase of a turn
		victims := []string{c.ScalerLeader(0), c.QueueLeader(0)}
		if !isFirst {
			victims = victims[chaos.IntN(2):][:1]
		}
		for _, victim := range victims {
			if isFirst || chaos.IntN(2) == 0 {
				c.Kill(victim)
				continue
			}
			resume := c.Pause(victim)
			harness.Sleep(chaos.RandomDuration(time.Second, longestGroupPause))
			resume()
		}
		harness.WaitForHealthyQueue(c, time.Minute)
		awaitTurns(len(names)) // every waiting call is served before the next fault
	}
	stopCalls()
	for _, name := range names {
		harness.WaitForEmptyQueue(c, name, 2*time.Minute)
		deliveries := map[string]int{}
		for _, request := range records.Requests(t, name) {
			if key := harness.RequestKey(request); key != "" {
				deliveries[key]++
			}
		}
		if err := history.Check(ledgers[name].Attempts(), deliveries).Err(); err != nil {
			t.Errorf("deliveries of the accepted calls to %s: %v", name, err)
		}
	}
	if contended := eventTimes(t, records, "contended", names...); len(contended) > 0 {
		t.Errorf("the lock was contended at %v", contended)
	}
	// The guide's bound, with one second for each start and stop. A fault adds its own length, and may begin the wait
	// again under a new leader.
	const turn = time.Second + groupMinStay + groupDrainTimeout + time.Second
	const bound = max(groupMaxWait, groupDrainTimeout+time.Second) + 2*turn + time.Second
	t.Logf("figure %d turns", len(eventTimes(t, records, "locked", names...)))
	chaos.CheckDuration(t, "longest wait", longestWait, 2*bound+longestGroupPause+5*time.Second)
}

// longestGroupPause is longer than a scaler's session, so that another scaler leads when the paused one resumes.
const longestGroupPause = 12 * time.Second

func TestConcurrentCallsForTwoMembersAreServedTogether(t *testing.T) {
	harness.LimitedParallel(t)
	names := []string{"llm", "speech"}
	c, records := startGroup(t, cluster.Options{Queues: 1}, names...)
	var calls sync.WaitGroup
	for n := range 100 {
		calls.Go(func() { callMember(t, c, 0, names[n%2], "ms=20") })
	}
	calls.Wait()
	starts := len(eventTimes(t, records, "locked", names...))
	if switches := starts - 1; switches > 4 || len(eventTimes(t, records, "contended", names...)) > 0 {
		t.Errorf("%d switches, or a contended lock", switches)
	}
	t.Logf("figure %d switches for 100 concurrent calls", starts-1)

	// An open stream must not block the next turn.
	stream, err := http.Get(c.URL(0) + "/function/llm/?stream=100000&every=100")
	harness.Must(t, err)
	defer stream.Body.Close()
	callMember(t, c, 0, "speech", "")
}

func TestTimedOutCallerIsToldTheHolder(t *testing.T) {
	harness.LimitedParallel(t)
	group := map[string]string{"ExclusiveGroup": "gpu0", "ExclusiveMinStay": "1h"}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "llm", Annotations: group}, harness.Function{Name: "speech", Annotations: group},
		),
	})
	callMember(t, c, 0, "llm", "")
	c.Eventually(time.Minute, "the 503 names the holder", func() error {
		status, body, err := c.Do(0, http.MethodGet, "/function/speech/", http.Header{"Prefer": {"wait=0"}}, nil)
		if status != http.StatusServiceUnavailable || !strings.Contains(string(body), "which llm holds") {
			return fmt.Errorf("%d %s %w", status, body, err)
		}
		return nil
	})
}

func TestJobThatNeedsTwoMembersIsReported(t *testing.T) {
	harness.LimitedParallel(t)
	c, records := startGroup(t, cluster.Options{
		Queues: 1,
		Extra: `jobs:
  dub:
    command: [echo, done]
    annotations: {SlimFaas/Job: "true", SlimFaas/DependsOn: "llm,speech"}
`,
	}, "llm", "speech")
	c.Eventually(time.Minute, "a run is accepted", func() error {
		status, body, err := c.Do(0, http.MethodPost, "/job/dub", harness.JSONHeader, []byte(`{}`))
		return harness.CheckStatus(status, http.StatusAccepted, body, err)
	})
	c.Eventually(time.Minute, "explain says why the run waits", func() error {
		var explanation struct {
			Reason   string
			Problems []string
		}
		_, body, err := c.Get(0, "/explain/job/dub")
		const want = "llm and speech would have to run at the same time"
		if json.Unmarshal(body, &explanation) != nil || !strings.Contains(explanation.Reason, want) ||
			!strings.Contains(strings.Join(explanation.Problems, "\n"), want) {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	callMember(t, c, 0, "speech", "") // a wake for the run would have started llm first
	if starts := eventTimes(t, records, "locked", "llm"); len(starts) > 0 {
		t.Errorf("llm was started at %v", starts)
	}
}

// BenchmarkGroupSwitch reports how much longer a call that causes a switch takes than the old member's stop plus the
// new member's start. The start counts from the moment at which the process has its lock.
func BenchmarkGroupSwitch(b *testing.B) {
	names := []string{"llm", "speech"}
	c, records := startGroup(b, cluster.Options{Scalers: 2}, names...)
	callMember(b, c, 0, names[0], "")
	callMember(b, c, 0, names[1], "") // also outlasts the first seconds of the leader, in which nothing stops
	var overheads []time.Duration
	for n := 0; b.Loop(); n++ {
		harness.Sleep(groupMinStay + 200*time.Millisecond)
		startedAt := time.Now()
		callMember(b, c, 0, names[n%2], "")
		elapsed := time.Since(startedAt)
		last := func(phase string) time.Time {
			return slices.MaxFunc(eventTimes(b, records, phase, names...), time.Time.Compare)
		}
		overheads = append(overheads, elapsed-last("gone").Sub(last("term"))-last("listen").Sub(last("locked")))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(testkit.Percentile(overheads, 50).Seconds()*1000, "median-overhead-ms")
	b.ReportMetric(testkit.Percentile(overheads, 95).Seconds()*1000, "p95-overhead-ms")
	if median := testkit.Percentile(overheads, 50); median > 100*time.Millisecond {
		b.Errorf("a switch costs %v more than the stop and the start, but the threshold is 100 ms", median)
	}
}

// One long response delays a switch, on the holder or on a function that depends on it. That function goes on serving,
// and the switch follows the response's end although its calls always overlap.
func TestDependentServesBesideALongResponse(t *testing.T) {
	for _, long := range []string{"llm", "ui"} {
		t.Run(long, func(t *testing.T) {
			harness.LimitedParallel(t)
			records, hold := harness.NewRecords(t), harness.NewHold(t)
			lock := map[string]string{"LOCK_FILE": filepath.Join(t.TempDir(), "gpu")}
			group := map[string]string{"ExclusiveGroup": "gpu0", "ExclusiveMinStay": "1s", "ExclusiveMaxWait": "1s"}
			c := cluster.Start(t, cluster.Options{
				Queues: 1,
				Functions: records.FunctionsYAML(
					harness.Function{Name: "llm", Env: lock, Annotations: group},
					harness.Function{Name: "speech", Env: lock, Annotations: group},
					harness.Function{
						Name: "ui",
						Annotations: map[string]string{
							"DependsOn": "llm", "Configuration": `{"DefaultSync":{"HttpTimeout":12}}`,
						},
					},
				),
			})
			c.Eventually(time.Minute, "ui responds", func() error {
				status, body, err := c.Get(0, "/function/ui/")
				return harness.CheckStatus(status, http.StatusOK, body, err)
			})
			ctx, endResponse := context.WithCancel(t.Context())
			defer endResponse()
			request, err := http.NewRequestWithContext(ctx, http.MethodPost,
				c.URL(0)+"/function/"+long+"/?stream=100000&every=100", nil)
			harness.Must(t, err)
			stream, err := http.DefaultClient.Do(request)
			harness.Must(t, err)
			defer stream.Body.Close()
			switched := make(chan struct{})
			go func() {
				defer close(switched)
				callMember(t, c, 0, "speech", "")
			}()
			holdsCalls := func() error {
				_, body, err := c.Get(0, "/explain/ui")
				if !strings.Contains(string(body), `"Awaited":["llm"]`) {
					return fmt.Errorf("%s %w", body, err)
				}
				return nil
			}
			c.Eventually(time.Minute, "new calls to ui wait", holdsCalls)
			callsLLM := "fetch=" + url.QueryEscape(c.URL(0)+"/function/llm/")
			callMember(t, c, 0, "ui", callsLLM)

			var callers sync.WaitGroup
			for range 4 {
				callers.Go(func() {
					for len(eventTimes(t, records, "locked", "speech")) == 0 && !t.Failed() {
						_, _, _ = c.Get(0, "/function/ui/?ms=200") // the last ones wait for the next turn
					}
				})
			}
			callers.Go(func() { callMember(t, c, 0, "ui", callsLLM+hold.Query()) })
			hold.WaitForCalls(records, "ui", 1)
			endResponse()
			c.Eventually(time.Minute, "new calls to ui wait again", holdsCalls)
			hold.Release() // the call that ui has taken still needs llm
			harness.Receive(t, switched)
			callers.Wait()
			if len(eventTimes(t, records, "contended", "llm", "speech")) > 0 {
				t.Error("both members ran at once")
			}
		})
	}
}
