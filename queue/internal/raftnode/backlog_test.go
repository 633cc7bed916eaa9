package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// backlogEnv sets the number of calls that TestBacklog queues. The test is skipped if it is not set.
const backlogEnv = "QUEUE_TEST_BACKLOG"

// handleBacklogCommand runs, inside a node process, one command that the test has sent. "fill" queues
// callsToQueue calls, "state" returns the applied index, state hash and number of unfinished calls, and
// "payloads" reads the request of every hundredth call from the store.
func handleBacklogCommand(n *Node, verb string, callsToQueue uint64) string {
	switch verb {
	case "fill":
		if err := fillBacklog(n, callsToQueue); err != nil {
			return err.Error()
		}
		return "ok"
	case "state":
		var out string
		n.View(func(m *fsm.Machine) {
			unfinished, _, _ := m.CallCounts()
			out = fmt.Sprintf("%d %d %d", m.AppliedIndex(), m.Hash(), unfinished)
		})
		return out
	case "payloads":
		var calls []fsm.Call
		n.View(func(m *fsm.Machine) {
			callCount := 0
			for c := range m.UnfinishedCalls() {
				callCount++
				if callCount%100 == 0 {
					calls = append(calls, c)
				}
			}
		})
		startedAt := time.Now()
		for _, c := range calls {
			// Payloads are stored under the call's sequence number.
			payload, err := n.Payload(c.Seq)
			if err != nil {
				return fmt.Sprintf("Payload(%d) failed: %v", c.Seq, err)
			}
			if uint32(len(payload)) != c.PayloadSize {
				return fmt.Sprintf("payload %d has %d bytes, want %d", c.Seq, len(payload), c.PayloadSize)
			}
		}
		return fmt.Sprintf("ok %d payloads, %v each", len(calls), time.Since(startedAt)/time.Duration(max(1, len(calls))))
	}
	return "unknown command"
}

// fillBacklog queues the given number of additional calls.
func fillBacklog(n *Node, calls uint64) error {
	var lastCallNumber atomic.Uint64
	n.View(func(m *fsm.Machine) {
		unfinished, _, _ := m.CallCounts()
		lastCallNumber.Store(uint64(unfinished))
	})
	endCallNumber := lastCallNumber.Load() + calls
	errs := make(chan error, 8)
	for range cap(errs) {
		go func() { errs <- proposeCallsUpTo(n, &lastCallNumber, endCallNumber) }()
	}
	for range cap(errs) {
		if err := <-errs; err != nil {
			return err
		}
	}
	return nil
}

// proposeCallsUpTo queues calls of 1 KiB in batches of 200, numbered from the shared counter lastCallNumber.
// It stops at the first batch that would pass endCallNumber.
func proposeCallsUpTo(n *Node, lastCallNumber *atomic.Uint64, endCallNumber uint64) error {
	random := rand.NewChaCha8([32]byte{byte(rand.Uint32())})
	for {
		batchEnd := lastCallNumber.Add(200)
		if batchEnd > endCallNumber {
			return nil
		}
		commands := make([]raftcmd.Command, 200)
		for i := range commands {
			payload := make([]byte, 1024)
			_, _ = random.Read(payload)
			commands[i] = raftcmd.Accept{ID: callID(batchEnd - uint64(i)), Function: "asleep", Payload: payload}
		}
		if _, _, err := n.Propose(context.Background(), commands); err != nil {
			return err
		}
	}
}

// TestBacklog measures memory use and restart time with a large backlog of waiting calls. The processes run
// only the Raft node, without the queue's message bus, call dispatcher and API.
func TestBacklog(t *testing.T) {
	calls, err := strconv.Atoi(os.Getenv(backlogEnv))
	if err != nil {
		t.Skipf("set %s to a number of calls", backlogEnv)
	}
	nodes := startProcesses(t, 3, func(c *processConfig) { c.UseDefaultLimits = true })
	leader := waitForLeaderProcess(t, nodes)
	for quarter := range 4 {
		startedAt, cpuBefore := time.Now(), cpuTime(t, nodes)
		resp, _, err := leader.request(fmt.Sprintf("fill %d", calls/4), time.Minute*5)
		if err != nil {
			t.Fatalf("filling quarter %d failed: %v", quarter+1, err)
		}
		if resp != "ok" {
			t.Fatalf("response to filling quarter %d = %q, want ok", quarter+1, resp)
		}
		t.Logf("filled quarter %d: %.0f calls/s, %.1f µs CPU of all three nodes a call", quarter+1,
			float64(calls/4)/time.Since(startedAt).Seconds(),
			float64((cpuTime(t, nodes)-cpuBefore).Microseconds())/float64(calls/4))
	}
	state := waitForEqualStates(t, nodes)
	t.Logf("state: applied, hash, calls: %s", state)
	for _, n := range nodes {
		t.Logf("%s: %s", n.config.Name, memoryUsage(t, n))
	}
	resp, _, err := leader.request("payloads", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(resp, "ok ") {
		t.Fatalf("check of the payloads = %q, want ok", resp)
	}
	t.Log(resp)

	for _, n := range nodes {
		if n != leader {
			n.kill()
			n.start()
			startedAt := time.Now()
			eventually(t, "the old state after a kill", func() bool {
				resp, _, err := n.request("state", time.Second)
				return err == nil && resp == state
			})
			t.Logf("%s killed, at the same state again after %v: %s",
				n.config.Name, time.Since(startedAt).Round(time.Millisecond),
				memoryUsage(t, n))
			break
		}
	}
	for _, n := range nodes {
		n.kill()
	}
	startedAt := time.Now()
	for _, n := range nodes {
		n.start()
	}
	eventually(t, "a leader", func() bool {
		for _, n := range nodes {
			// "leading" asks whether the node is the leader and has caught up with the log.
			if resp, _, err := n.request("leading", time.Second); err == nil && resp == "yes" {
				return true
			}
		}
		return false
	})
	t.Logf("all three killed, a leader that has caught up after %v", time.Since(startedAt).Round(time.Millisecond))
	for _, n := range nodes {
		t.Logf("%s: %s", n.config.Name, memoryUsage(t, n))
	}
}

// waitForEqualStates waits until all nodes give the same response to the "state" command, and returns it.
func waitForEqualStates(t *testing.T, nodes []*nodeProcess) (state string) {
	t.Helper()
	eventually(t, "equal states", func() bool {
		distinctStates := map[string]bool{}
		for _, n := range nodes {
			resp, _, err := n.request("state", time.Second)
			if err != nil {
				return false
			}
			distinctStates[resp] = true
			state = resp
		}
		return len(distinctStates) == 1
	})
	return state
}

// cpuTime returns the total CPU time used by the nodes.
func cpuTime(t *testing.T, nodes []*nodeProcess) time.Duration {
	t.Helper()
	var pids []int
	for _, n := range nodes {
		pids = append(pids, n.command.Process.Pid)
	}
	sum, err := testkit.CPUTime(pids...)
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// memoryUsage returns the process's resident and peak memory, as text for the test log.
func memoryUsage(t *testing.T, p *nodeProcess) string {
	t.Helper()
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.command.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for line := range strings.Lines(string(content)) {
		if strings.HasPrefix(line, "Rss") || strings.HasPrefix(line, "VmHWM") {
			out = append(out, strings.Join(strings.Fields(line), " "))
		}
	}
	return strings.Join(out, ", ")
}
