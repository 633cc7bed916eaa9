package raftnode

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// writeHistory records the outcome of every write. It lives in the test process, which is never killed.
type writeHistory struct {
	lastID atomic.Uint64

	mu                                              sync.Mutex // guards the rest
	acknowledgedIDs, rejectedIDs, unknownOutcomeIDs []uint64
	lastAcknowledgedAt                              time.Time
	longestGapBetweenAcks                           time.Duration
	staleReads                                      []string // describes each read that missed an acknowledged write
}

// record stores the write with this ID under its outcome. resp is the node's response to "propose", one of
// the text commands that a node process accepts on its ControlAddress.
func (history *writeHistory) record(id uint64, resp string) {
	history.mu.Lock()
	defer history.mu.Unlock()
	switch resp {
	case "ok":
		if gap := time.Since(history.lastAcknowledgedAt); !history.lastAcknowledgedAt.IsZero() &&
			gap > history.longestGapBetweenAcks {
			history.longestGapBetweenAcks = gap
		}
		history.lastAcknowledgedAt = time.Now()
		history.acknowledgedIDs = append(history.acknowledgedIDs, id)
	case "none": // the proposal was not submitted to Raft
		history.rejectedIDs = append(history.rejectedIDs, id)
	default:
		history.unknownOutcomeIDs = append(history.unknownOutcomeIDs, id)
	}
}

func (history *writeHistory) acknowledgedCount() int {
	history.mu.Lock()
	defer history.mu.Unlock()
	return len(history.acknowledgedIDs)
}

// startWriters starts concurrent writers. stopWriters stops them and waits for them to return.
func startWriters(nodes []*nodeProcess, writers int) (history *writeHistory, stopWriters func()) {
	history = &writeHistory{}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() { runWriter(nodes, history, w, stop) })
	}
	return history, sync.OnceFunc(func() { close(stop); wg.Wait() })
}

// waitForWrites waits until the given number of additional writes has been acknowledged.
func (history *writeHistory) waitForWrites(
	t *testing.T, timeout time.Duration, description string, additionalWrites int,
) {
	t.Helper()
	// The timeout applies to each step of progress, so that a slow machine only takes longer.
	count := history.acknowledgedCount()
	for want := count + additionalWrites; count < want; count = history.acknowledgedCount() {
		testkit.Eventually(t, timeout, description, func() bool { return history.acknowledgedCount() > count })
	}
}

// Three processes serve 32 writers while the leader is alternately killed and paused. At the end, every node
// has all acknowledged writes, no rejected write, and nothing that was never sent. No linearizable read may
// miss a write acknowledged before it.
func TestAcknowledgedWritesSurviveKilledAndPausedLeaders(t *testing.T) {
	testkit.SkipIfShort(t)
	nodes := startProcesses(t, 3, nil)
	history, stopWriters := startWriters(nodes, 32)
	defer stopWriters()
	waitForWrites := func(description string, additionalWrites int) {
		t.Helper()
		history.waitForWrites(t, 20*time.Second, description, additionalWrites)
	}

	for round := range 3 {
		waitForWrites("writes before a fault", 500)
		victim := waitForLeaderProcess(t, nodes)
		victim.kill()
		waitForWrites(fmt.Sprintf("writes after kill %d", round), 200)
		victim.start()

		waitForWrites("writes before a fault", 500)
		victim = waitForLeaderProcess(t, nodes)
		sendSignal(t, victim, syscall.SIGSTOP)
		waitForWrites(fmt.Sprintf("writes in pause %d", round), 200)
		sendSignal(t, victim, syscall.SIGCONT)
	}
	waitForWrites("writes at the end", 200)
	stopWriters()

	hash := waitForEqualHashes(t, nodes, 20*time.Second)
	t.Logf("acknowledged %d, refused %d, unknown %d, longest gap %v, state %s",
		len(history.acknowledgedIDs), len(history.rejectedIDs),
		len(history.unknownOutcomeIDs), history.longestGapBetweenAcks.Round(time.Millisecond), hash)
	for _, s := range history.staleReads {
		t.Error(s)
	}
	for _, n := range nodes {
		checkNodeMatchesHistory(t, n, history)
	}
}

// waitForEqualHashes waits until all nodes have the same state and payloads, and returns their hash.
func waitForEqualHashes(t *testing.T, nodes []*nodeProcess, timeout time.Duration) (hash string) {
	t.Helper()
	err := testkit.Await(t.Context(), timeout, testkit.PollInterval, func() error {
		for i, n := range nodes {
			// A node reads all payloads for this, and goes on if the request times out. Retries would slow it further.
			got, _, err := n.request("hash", testkit.Deadline)
			if err != nil {
				return fmt.Errorf("asking %s: %w", n.config.Name, err)
			}
			if i > 0 && got != hash {
				return fmt.Errorf("hash of %s = %s, want %s as on %s", n.config.Name, got, hash, nodes[0].config.Name)
			}
			hash = got
		}
		return nil
	})
	if err != nil {
		for _, n := range nodes {
			state, _, err := n.request("state", time.Second)
			t.Logf("applied index, hash and unfinished calls of %s = %q, %v", n.config.Name, state, err)
		}
		t.Fatalf("the states did not become equal within %v: %v", testkit.Timeout(timeout), err)
	}
	return hash
}

// checkNodeMatchesHistory checks that n has every acknowledged write, no rejected write, and nothing that was
// never sent. Each write enqueues one async call, and the "ids" command lists their IDs.
func checkNodeMatchesHistory(t *testing.T, n *nodeProcess, history *writeHistory) {
	t.Helper()
	resp, _, err := n.request("ids", testkit.Deadline)
	if err != nil {
		t.Fatal(err)
	}
	present := map[string]bool{}
	for id := range strings.FieldsSeq(resp) {
		present[id] = true
	}
	for _, id := range history.acknowledgedIDs {
		if !present[fmt.Sprint(id)] {
			t.Errorf("%s lost acknowledged call %d", n.config.Name, id)
		}
		delete(present, fmt.Sprint(id))
	}
	for _, id := range history.rejectedIDs {
		if present[fmt.Sprint(id)] {
			t.Errorf("%s has call %d, which was reported as not submitted", n.config.Name, id)
		}
	}
	for _, id := range history.unknownOutcomeIDs {
		delete(present, fmt.Sprint(id))
	}
	if len(present) > 0 {
		t.Errorf("%s has %d calls that nobody sent", n.config.Name, len(present))
	}
}

// runWriter proposes calls until stop is closed. It starts at the node that the number writer selects, and
// moves to the next after each failure. It reads about every tenth acknowledged call back from one of the
// nodes.
func runWriter(nodes []*nodeProcess, history *writeHistory, writer int, stop <-chan struct{}) {
	nodeIndex := writer
	var conn net.Conn
	defer func() {
		if conn != nil {
			_ = conn.Close()
		}
	}()
	switchNode := func() {
		if conn != nil {
			_ = conn.Close()
			conn = nil
		}
		nodeIndex++
	}
	for {
		select {
		case <-stop:
			return
		default:
		}
		if conn == nil {
			var err error
			if conn, err = net.DialTimeout("tcp", nodes[nodeIndex%len(nodes)].config.ControlAddress, time.Second); err != nil {
				conn = nil
				switchNode()
				time.Sleep(20 * time.Millisecond) // a client's pause
				continue
			}
		}
		id := history.lastID.Add(1)
		resp, _, err := roundTrip(conn, fmt.Sprintf("propose %d", id), time.Second)
		if err != nil {
			resp = "unknown" // the node may have received the request
		}
		history.record(id, resp)
		if resp != "ok" {
			switchNode()
			time.Sleep(20 * time.Millisecond)
			continue
		}
		if id%10 == 0 {
			reader := nodes[int(id/10)%len(nodes)]
			// "read" responds "yes" or "no" for whether the call exists, or "none" if it cannot read
			// linearizably.
			if resp, _, err := reader.request(fmt.Sprintf("read %d", id), time.Second); err == nil && resp == "no" {
				history.mu.Lock()
				history.staleReads = append(history.staleReads,
					fmt.Sprintf("%s read linearizably and missed acknowledged %d", reader.config.Name, id))
				history.mu.Unlock()
			}
		}
	}
}

func waitForLeaderProcess(t *testing.T, nodes []*nodeProcess) (leader *nodeProcess) {
	t.Helper()
	eventually(t, "a leader that has caught up", func() bool {
		for _, n := range nodes {
			if resp, _, err := n.request("leading", 200*time.Millisecond); err == nil && resp == "yes" {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

func sendSignal(t *testing.T, p *nodeProcess, s syscall.Signal) {
	t.Helper()
	if err := p.command.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// startProcesses starts a cluster of size nodes, each in its own process. adjustConfig may be nil.
func startProcesses(t *testing.T, size int, adjustConfig func(*processConfig)) (nodes []*nodeProcess) {
	t.Helper()
	dir := t.TempDir()
	var members []Member
	var controlAddresses []string
	for i := range size {
		addresses := testkit.FreeAddresses(t, 2)
		members = append(members, Member{Name: fmt.Sprintf("queue-%d", i), RaftAddress: addresses[0]})
		controlAddresses = append(controlAddresses, addresses[1])
	}
	for i, m := range members {
		p := &nodeProcess{
			t: t,
			config: processConfig{
				Name:           m.Name,
				Members:        members,
				Dir:            filepath.Join(dir, m.Name),
				ControlAddress: controlAddresses[i],
			},
		}
		if adjustConfig != nil {
			adjustConfig(&p.config)
		}
		p.start()
		t.Cleanup(p.kill)
		nodes = append(nodes, p)
	}
	return nodes
}
