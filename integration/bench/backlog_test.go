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

	"github.com/google/uuid"

	"github.com/slimfaas/slimfaas/integration/cluster"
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
	o := startStack(t, "QUEUE_MAX_UNFINISHED=2000000")
	var mu sync.Mutex
	var ids []uuid.UUID // guarded by mu
	total := 0          // guarded by mu
	accepted := func(id uuid.UUID) {
		mu.Lock()
		defer mu.Unlock()
		total++
		if total%(backlogCalls/statusLookups) == 0 {
			ids = append(ids, id)
		}
	}
	empty := o.measureClientFor(t, "later", backlogCallers, warmUp, *intervalLength, accepted)
	began := time.Now()
	for total < backlogCalls {
		o.measureClientFor(t, "later", backlogCallers, 0, *intervalLength, accepted)
	}
	t.Logf("%d calls wait after %.0f s more", total, time.Since(began).Seconds())
	full := o.measureClientFor(t, "later", backlogCallers, warmUp, *intervalLength, accepted)
	memory := 0.0
	for _, name := range o.Queues() {
		mib := privateMemoryMiB(t, o.PID(name))
		t.Logf("%s (leader: %t) has %.0f MiB", name, name == o.QueueLeader(0), mib)
		memory = max(memory, mib)
	}
	took := make([]float64, 0, len(ids))
	for _, id := range ids {
		start := time.Now()
		status, body, err := o.Get(0, "/async-calls/"+id.String())
		if err != nil || status != http.StatusOK {
			t.Fatalf("status of %s: %d %s %v", id, status, body, err)
		}
		took = append(took, toMillis(time.Since(start)))
	}

	followers := o.Queues()
	followers = slices.DeleteFunc(followers, func(name string) bool { return name == o.QueueLeader(0) })
	one := o.restartQueueNodes(t, followers[0])
	all := o.restartQueueNodes(t, o.Queues()...)

	if err := os.WriteFile(o.readyFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	o.Eventually(20*time.Minute, "all are delivered", func() error {
		counters, err := o.Counters()
		if err != nil {
			return err
		}
		for _, c := range counters {
			if left := c.Functions["later"].Unfinished(); left > 0 {
				return fmt.Errorf("%s has %.0f left", c.Node, left)
			}
		}
		return nil
	})
	drained := time.Since(began)
	for _, c := range o.WaitForAgreement(30 * time.Second) {
		f := c.Functions["later"]
		if !f.IsConserved() || f.Succeeded < float64(total) || f.Succeeded != f.Accepted {
			t.Errorf("%s: callers saw %d accepts, but the counters are %+v", c.Node, total, f)
		}
	}
	fmt.Printf("\nA backlog of %d calls of 1 KiB (delivered in %.0f s in the end)\n", total, drained.Seconds())
	printTable([][]string{
		{"", "accepted/s", "servers µs/call", "fsyncs/call", "entries/call"},
		{"empty", fmt.Sprintf("%.0f", empty.rate), formatMicros(empty.serverCPU), fmt.Sprintf("%.4f", empty.fsyncs),
			fmt.Sprintf("%.4f", empty.entries)},
		{"full", fmt.Sprintf("%.0f", full.rate), formatMicros(full.serverCPU), fmt.Sprintf("%.4f", full.fsyncs),
			fmt.Sprintf("%.4f", full.entries)},
	})
	reportAtMost("backlog_memory_mib", "limit", memory, 300, 1)
	reportAtLeast("backlog_accepts", "empty", full.rate, empty.rate, 0.7)
	reportAtMost("backlog_cpu_us", "empty", float64(full.serverCPU)/1e3, float64(empty.serverCPU)/1e3, 1.5)
	reportAtMost("backlog_fsyncs_per_call", "empty", full.fsyncs, empty.fsyncs, 1.5)
	reportAtMost("backlog_entries_per_call", "empty", full.entries, empty.entries, 1.5)
	reportAtMost("backlog_status_by_id_p50_ms", "limit", testkit.Percentile(took, 50), 5, 1)
	reportAtMost("backlog_status_by_id_p99_ms", "limit", testkit.Percentile(took, 99), 5, 1)
	reportAtMost("backlog_restart_one_s", "limit", one.Seconds(), 20, 1)
	reportAtMost("backlog_restart_all_s", "limit", all.Seconds(), 60, 1)
}

// restartQueueNodes kills the named nodes and returns how long they take to become ready again.
func (l *localStack) restartQueueNodes(t *testing.T, names ...string) time.Duration {
	t.Helper()
	began := time.Now()
	before := map[string]int{}
	for _, name := range names {
		before[name] = l.PID(name)
		l.Kill(name)
	}
	l.Eventually(2*time.Minute, fmt.Sprintf("%v are ready again", names), func() error {
		for _, name := range names {
			if pid := l.PID(name); pid == 0 || pid == before[name] {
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
	t.Logf("%v ready again after %v", names, time.Since(began).Round(time.Millisecond))
	return time.Since(began)
}

// privateMemoryMiB returns the resident memory of a process that is not file-backed (RssAnon plus RssShmem).
func privateMemoryMiB(t *testing.T, pid int) float64 {
	t.Helper()
	file, err := os.Open(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	sum, found := 0.0, errors.New("no RssAnon")
	for lines := bufio.NewScanner(file); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ":")
		if name != "RssAnon" && name != "RssShmem" {
			continue
		}
		kib, err := strconv.ParseFloat(strings.Fields(value)[0], 64)
		if err != nil {
			t.Fatal(err)
		}
		sum, found = sum+kib/1024, nil
	}
	if found != nil {
		t.Fatal(found)
	}
	return sum
}
