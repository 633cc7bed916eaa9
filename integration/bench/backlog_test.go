//go:build bench

package bench

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	// backlogCalls is the number of calls queued for a function that is not ready. backlogCallers is the
	// number of concurrent callers that submit them.
	backlogCalls, backlogCallers = 1_000_000, 512
	// statusLookups is the number of queued calls whose status is looked up by ID.
	statusLookups = 1000
)

// TestBenchBacklog measures how a million queued 1 KiB calls affect memory, accept rate, status lookups and
// restart time. It then checks that all of them are delivered.
func TestBenchBacklog(t *testing.T) {
	stack := startStack(t, "QUEUE_MAX_UNFINISHED=2000000", "QUEUE_SHARE_PERCENT=100")
	var mu sync.Mutex
	var sampledIDs []uuid.UUID // guarded by mu
	acceptedCount := 0         // guarded by mu
	onAccept := func(id uuid.UUID) {
		mu.Lock()
		defer mu.Unlock()
		acceptedCount++
		if acceptedCount%(backlogCalls/statusLookups) == 0 {
			sampledIDs = append(sampledIDs, id)
		}
	}
	emptyQueueSample := stack.measureClientFor(t, "later", backlogCallers, warmUp, *measureDuration, onAccept)
	startedAt := time.Now()
	for acceptedCount < backlogCalls {
		stack.measureClientFor(t, "later", backlogCallers, 0, *measureDuration, onAccept)
	}
	t.Logf("%d calls wait after %.0f s more", acceptedCount, time.Since(startedAt).Seconds())
	fullQueueSample := stack.measureClientFor(t, "later", backlogCallers, warmUp, *measureDuration, onAccept)
	maxNodeMiB := 0.0
	for _, name := range stack.Queues() {
		mib := privateMemoryMiB(t, stack.PID(name))
		t.Logf("%s (leader: %t) has %.0f MiB", name, name == stack.QueueLeader(0), mib)
		maxNodeMiB = max(maxNodeMiB, mib)
	}
	lookupLatenciesMs := make([]float64, 0, len(sampledIDs))
	for _, id := range sampledIDs {
		start := time.Now()
		status, body, err := stack.Get(0, "/async-calls/"+id.String())
		if err != nil || status != http.StatusOK {
			t.Fatalf("status of %s: %d %s %v", id, status, body, err)
		}
		lookupLatenciesMs = append(lookupLatenciesMs, toMillis(time.Since(start)))
	}

	followers := stack.Queues()
	followers = slices.DeleteFunc(followers, func(name string) bool { return name == stack.QueueLeader(0) })
	followerRestartTime := stack.restartQueueNodes(t, followers[0])
	fullRestartTime := stack.restartQueueNodes(t, stack.Queues()...)

	if err := os.WriteFile(stack.readyFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	startedAt = time.Now()
	stack.Eventually(20*time.Minute, "all are delivered", func() error {
		counters, err := stack.Counters()
		if err != nil {
			return err
		}
		for _, c := range counters {
			if unfinished := c.Functions["later"].Unfinished(); unfinished > 0 {
				return fmt.Errorf("%s has %.0f left", c.Node, unfinished)
			}
		}
		return nil
	})
	drainTime := time.Since(startedAt)
	for _, c := range stack.WaitForAgreement(30 * time.Second) {
		callCounts := c.Functions["later"]
		if !callCounts.IsConserved() || callCounts.Succeeded < float64(acceptedCount) ||
			callCounts.Succeeded != callCounts.Accepted {
			t.Errorf("%s: callers saw %d accepts, but the counters are %+v", c.Node, acceptedCount, callCounts)
		}
	}
	fmt.Printf("\nA backlog of %d calls of 1 KiB (delivered in %.0f s in the end)\n", acceptedCount, drainTime.Seconds())
	printTable([][]string{
		{"", "accepted/s", "servers µs/call", "fsyncs/call", "entries/call"},
		{"empty", fmt.Sprintf("%.0f", emptyQueueSample.rate), formatMicros(emptyQueueSample.serverCPU),
			fmt.Sprintf("%.4f", emptyQueueSample.fsyncsPerCall),
			fmt.Sprintf("%.4f", emptyQueueSample.raftEntriesPerCall)},
		{"full", fmt.Sprintf("%.0f", fullQueueSample.rate), formatMicros(fullQueueSample.serverCPU),
			fmt.Sprintf("%.4f", fullQueueSample.fsyncsPerCall),
			fmt.Sprintf("%.4f", fullQueueSample.raftEntriesPerCall)},
	})
	reportAtMost("backlog_memory_mib", "limit", maxNodeMiB, 300, 1)
	reportAtLeast("backlog_accepts", "empty", fullQueueSample.rate, emptyQueueSample.rate, 0.7)
	reportAtMost("backlog_cpu_us", "empty", float64(fullQueueSample.serverCPU)/1e3,
		float64(emptyQueueSample.serverCPU)/1e3, 1.5)
	reportAtMost("backlog_fsyncs_per_call", "empty", fullQueueSample.fsyncsPerCall, emptyQueueSample.fsyncsPerCall, 1.5)
	reportAtMost("backlog_entries_per_call", "empty", fullQueueSample.raftEntriesPerCall,
		emptyQueueSample.raftEntriesPerCall, 1.5)
	reportAtMost("backlog_status_by_id_p50_ms", "limit", testkit.Percentile(lookupLatenciesMs, 50), 5, 1)
	reportAtMost("backlog_status_by_id_p99_ms", "limit", testkit.Percentile(lookupLatenciesMs, 99), 5, 1)
	reportAtMost("backlog_restart_one_s", "limit", followerRestartTime.Seconds(), 20, 1)
	reportAtMost("backlog_restart_all_s", "limit", fullRestartTime.Seconds(), 60, 1)
}

// restartQueueNodes kills the named nodes and returns how long they take to become ready again.
func (l *localStack) restartQueueNodes(t *testing.T, names ...string) time.Duration {
	t.Helper()
	startedAt := time.Now()
	oldPIDs := map[string]int{}
	for _, name := range names {
		oldPIDs[name] = l.PID(name)
		l.Kill(name)
	}
	l.Eventually(2*time.Minute, fmt.Sprintf("%v are ready again", names), func() error {
		for _, name := range names {
			if pid := l.PID(name); pid == 0 || pid == oldPIDs[name] {
				return fmt.Errorf("%s does not run", name)
			}
			res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/ready", l.Ports()[name]["admin"]))
			if err != nil {
				return err
			}
			_ = res.Body.Close()
			if res.StatusCode != http.StatusOK {
				return fmt.Errorf("%s returned %d", name, res.StatusCode)
			}
		}
		return nil
	})
	t.Logf("%v ready again after %v", names, time.Since(startedAt).Round(time.Millisecond))
	return time.Since(startedAt)
}

// privateMemoryMiB returns the resident memory of a process that is not file-backed (RssAnon plus RssShmem).
func privateMemoryMiB(t *testing.T, pid int) float64 {
	t.Helper()
	file, err := os.Open(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	totalMiB, notFoundErr := 0.0, errors.New("no RssAnon")
	for lines := bufio.NewScanner(file); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ":")
		if name != "RssAnon" && name != "RssShmem" {
			continue
		}
		kib, err := strconv.ParseFloat(strings.Fields(value)[0], 64)
		if err != nil {
			t.Fatal(err)
		}
		totalMiB = totalMiB + kib/1024
		notFoundErr = nil
	}
	if notFoundErr != nil {
		t.Fatal(notFoundErr)
	}
	return totalMiB
}
