package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/history"
)

// enqueue submits one async call through an edge and returns its ledger entry. query is appended to the URL,
// so it must start with "&".
func enqueue(c *cluster.Cluster, edge int, function, key, query string) history.Attempt {
	status, header, body, err := c.Send(edge, http.MethodPost, "/async-function/"+function+"/work?key="+key+query, nil, []byte(key))
	return attemptFromResponse(key, status, header, body, err)
}

// attemptFromResponse converts the response to an async call into a ledger entry.
func attemptFromResponse(key string, status int, header http.Header, body []byte, err error) history.Attempt {
	a := history.Attempt{Key: key}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		a.Outcome = history.None // the edge is down, so nothing was sent
	case err != nil:
		a.Outcome = history.Unknown // the edge died during the request
	case status == http.StatusAccepted:
		a.Outcome, a.ID = history.OK, header.Get("SlimFaas-Element-Id")
	default:
		var p Problem
		if json.Unmarshal(body, &p) == nil && p.Outcome != "" {
			a.Outcome, a.ID = history.Outcome(p.Outcome), header.Get("SlimFaas-Element-Id")
		} else {
			a.Outcome = history.None
		}
	}
	return a
}

// requestKey returns the query parameter "key" of a recorded request.
func requestKey(r Record) string {
	_, query, _ := strings.Cut(r.URI, "?")
	for _, part := range strings.Split(query, "&") {
		if k, v, _ := strings.Cut(part, "="); k == "key" {
			return v
		}
	}
	return ""
}

// countDeliveries returns how many times the function received each key.
func countDeliveries(t testing.TB, rec Records, function string) map[string]int {
	t.Helper()
	seen := map[string]int{}
	for _, r := range rec.requests(t, function) {
		seen[requestKey(r)]++
	}
	return seen
}

// waitForEmptyQueue waits until the function has no unfinished calls and all queue nodes agree. It returns
// the function's counters.
func waitForEmptyQueue(c *cluster.Cluster, function string, limit time.Duration) history.Counts {
	var counts history.Counts
	c.Eventually(limit, "the queue is empty and its counters balance", func() error {
		nodes, err := c.Counters()
		if err != nil {
			return err
		}
		counts = nodes[0].Functions[function]
		if counts.Unfinished() > 0 {
			return fmt.Errorf("%+v", counts)
		}
		return history.Agree(nodes)
	})
	return counts
}

// This test sends 5,000 calls from 32 clients while the queue leader, an edge and the scaler leader are
// killed in turn, for three rounds.
func TestAcceptedCallsSurviveRepeatedKills(t *testing.T) {
	const calls, clients = 5000, 32
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Edges: 2, Scalers: 2, Functions: rec.functionsYAML(Function{name: "work", annotations: map[string]string{
		"NumberParallelRequest": "64", "NumberParallelRequestPerPod": "64", "TimeoutSecondBeforeSetReplicasMin": "600",
	}})})
	var ledger history.Ledger
	var next atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for client := range clients {
		wg.Go(func() {
			for {
				n := int(next.Add(1)) - 1
				if n >= calls {
					return
				}
				// Like a real client, retry a rejected call later under a new key.
				for attempt := 0; ; attempt++ {
					a := enqueue(c, (client+attempt)%2, "work", fmt.Sprintf("%d-%d", n, attempt), "&ms=5")
					ledger.Add(a)
					if a.Outcome != history.None || attempt == 50 {
						break
					}
					Sleep(100 * time.Millisecond) // client backoff
				}
				// Spread the 5,000 calls over about 14 s, so that the kills happen under load.
				if ahead := time.Duration(n)*2800*time.Microsecond - time.Since(start); ahead > 0 {
					Sleep(ahead)
				}
			}
		})
	}
	for round := range 3 {
		for _, victim := range []func() string{
			func() string { return c.QueueLeader(1) },
			func() string { return "edge-0" },
			func() string { return c.ScalerLeader(1) },
		} {
			name := victim()
			c.Kill(name)
			t.Logf("round %d: killed %s at %v", round, name, time.Since(start).Round(time.Millisecond))
			c.Eventually(15*time.Second, name+" is back", func() error {
				if c.PID(name) == 0 {
					return errNotYet
				}
				return nil
			})
			Sleep(700 * time.Millisecond) // load between the kills
		}
	}
	wg.Wait()
	checkLedger(t, c, rec, "work", &ledger)
}

// checkLedger waits until the function's queue is empty, and then compares the ledger with the requests that
// the function received.
func checkLedger(t *testing.T, c *cluster.Cluster, rec Records, function string, ledger *history.Ledger) history.Report {
	t.Helper()
	waitForEmptyQueue(c, function, 120*time.Second)
	report := history.Check(ledger.Attempts(), countDeliveries(t, rec, function))
	if err := report.Err(); err != nil {
		t.Error(err)
	}
	t.Log(report)
	return report
}

func TestCallsOfKilledEdgeAreRedeliveredWithinEightSeconds(t *testing.T) {
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Edges: 2, NoRestart: true, Functions: rec.functionsYAML(Function{name: "work", annotations: map[string]string{
		"NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8", "ReplicasMin": "1",
	}})})
	c.Eventually(15*time.Second, "both edges deliver", func() error { // an edge can be ready before it has a session
		info, err := c.Info(1)
		if err == nil && len(info.Edges) < 2 {
			err = fmt.Errorf("sessions of %v", info.Edges)
		}
		return err
	})
	const calls = 8
	// Submit through the edge that will be killed. An edge delivers a call itself if the call need not wait.
	for n := range calls {
		if a := enqueue(c, 0, "work", fmt.Sprintf("%d-0", n), "&ms=20000"); a.Outcome != history.OK {
			t.Fatalf("call %d: %+v", n, a)
		}
	}
	c.Eventually(15*time.Second, "all calls run", func() error {
		if got := len(rec.requests(t, "work")); got < calls {
			return fmt.Errorf("%d of %d", got, calls)
		}
		return nil
	})
	killed := time.Now()
	c.Kill("edge-0")
	c.Eventually(20*time.Second, "a second delivery starts", func() error {
		if len(rec.requests(t, "work")) <= calls {
			return errNotYet
		}
		return nil
	})
	first := rec.requests(t, "work")[calls]
	took := time.UnixMilli(first.AtMs).Sub(killed)
	if took > 8*time.Second {
		t.Errorf("redelivery started %v after the death of the edge, want ≤ 8 s", took)
	}
	if first.Header.Get("Slimfaas-Try-Number") != "1" {
		t.Errorf("the second delivery carries attempt number %q, want 1", first.Header.Get("Slimfaas-Try-Number"))
	}
	t.Logf("redelivery %v after the death of the edge", took.Round(time.Millisecond))
	c.Kill("fn-work-0") // otherwise the remaining edge would wait out the 20 s calls at shutdown
}

func TestQueuedCallsWakeFunctionAndKeepItAwake(t *testing.T) {
	runOnSharedCluster(t, []Function{
		{name: "backlog", annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1", "NumberParallelRequest": "1"}},
		// The retry comes after 12 s because the function must be asleep by then, and a new leader does not
		// scale down during its first 5 s.
		{name: "retry", annotations: map[string]string{
			"TimeoutSecondBeforeSetReplicasMin": "1",
			"Configuration":                     `{"DefaultAsync":{"TimeoutRetries":[12],"HttpStatusRetries":[503]}}`,
		}},
	}, func(c *cluster.Cluster, rec Records) {
		for n := range 8 { // one at a time, 500 ms each, which adds up to four idle timeouts
			if a := enqueue(c, 0, "backlog", fmt.Sprintf("%d-0", n), "&ms=500"); a.Outcome != history.OK {
				t.Fatalf("%+v", a)
			}
		}
		if a := enqueue(c, 0, "retry", "0-0", "&status=503"); a.Outcome != history.OK {
			t.Fatalf("%+v", a)
		}
		c.Eventually(30*time.Second, "the backlog is processed", func() error {
			if got := len(rec.requests(t, "backlog")); got < 8 {
				return fmt.Errorf("%d of 8", got)
			}
			return nil
		})
		listens := 0
		for _, r := range rec.all(t, "backlog") {
			if r.Phase == "listen" {
				listens++
			}
		}
		if listens != 1 {
			t.Errorf("the function was started %d times, want 1: it must stay awake until the backlog is done", listens)
		}
		c.Eventually(30*time.Second, "the retry was made by a woken function", func() error {
			lines := rec.all(t, "retry")
			phases := ""
			for _, r := range lines {
				phases += r.Phase + " "
			}
			if want := "listen start end listen start end "; phases != want {
				return fmt.Errorf("saw %q, want %q", phases, want)
			}
			return nil
		})
		c.Eventually(20*time.Second, "the backlog's function sleeps again", checkAsleep(c, "backlog"))
		c.Eventually(20*time.Second, "the retry's function sleeps again", checkAsleep(c, "retry"))
	})
}
