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

// writeLedger records the outcome of every write. It lives in the test process, which is never killed.
type writeLedger struct {
	next atomic.Uint64

	mu                   sync.Mutex // guards the rest
	ok, refused, unknown []uint64
	lastOK               time.Time
	longestGap           time.Duration
	staleReads           []string
}

func (l *writeLedger) record(id uint64, resp string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch resp {
	case "ok":
		if gap := time.Since(l.lastOK); !l.lastOK.IsZero() && gap > l.longestGap {
			l.longestGap = gap
		}
		l.lastOK = time.Now()
		l.ok = append(l.ok, id)
	case "none":
		l.refused = append(l.refused, id)
	default:
		l.unknown = append(l.unknown, id)
	}
}

func (l *writeLedger) acknowledgedCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.ok)
}

// startWriters starts concurrent writers. stopWriters stops them and waits for them to return.
func startWriters(nodes []*nodeProcess, writers int) (l *writeLedger, stopWriters func()) {
	l = &writeLedger{}
	stop := make(chan struct{})
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() { runWriter(nodes, l, w, stop) })
	}
	return l, sync.OnceFunc(func() { close(stop); all.Wait() })
}

// waitForWrites waits until more further writes have been acknowledged.
func (l *writeLedger) waitForWrites(t *testing.T, limit time.Duration, what string, more int) {
	t.Helper()
	before := l.acknowledgedCount()
	testkit.Eventually(t, limit, what, func() bool { return l.acknowledgedCount() >= before+more })
}

// Three processes serve 32 writers while the leader is alternately killed and paused. At the end, every node
// has all acknowledged writes, no rejected write, and nothing that was never sent. No linearizable read may
// miss a write acknowledged before it.
func TestAcknowledgedWritesSurviveKilledAndPausedLeaders(t *testing.T) {
	if testing.Short() {
		t.Skip("takes about 20 s")
	}
	nodes := startProcesses(t, 3, nil)
	ledger, stopWriters := startWriters(nodes, 32)
	defer stopWriters()
	waitForWrites := func(what string, more int) { t.Helper(); ledger.waitForWrites(t, 20*time.Second, what, more) }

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

	var hash string
	eventually(t, "equal states", func() bool {
		seen := map[string]bool{}
		for _, n := range nodes {
			resp, _, err := n.request("hash", time.Second)
			if err != nil {
				return false
			}
			seen[resp], hash = true, resp
		}
		return len(seen) == 1
	})
	t.Logf("acknowledged %d, refused %d, unknown %d, longest gap %v, state %s", len(ledger.ok), len(ledger.refused),
		len(ledger.unknown), ledger.longestGap.Round(time.Millisecond), hash)
	for _, s := range ledger.staleReads {
		t.Error(s)
	}
	for _, n := range nodes {
		checkLedger(t, n, ledger)
	}
}

func checkLedger(t *testing.T, n *nodeProcess, l *writeLedger) {
	t.Helper()
	resp, _, err := n.request("ids", 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	present := map[string]bool{}
	for id := range strings.FieldsSeq(resp) {
		present[id] = true
	}
	for _, id := range l.ok {
		if !present[fmt.Sprint(id)] {
			t.Errorf("%s lost acknowledged %d", n.config.Name, id)
		}
		delete(present, fmt.Sprint(id))
	}
	for _, id := range l.refused {
		if present[fmt.Sprint(id)] {
			t.Errorf("%s has %d, which was reported as not submitted", n.config.Name, id)
		}
	}
	for _, id := range l.unknown {
		delete(present, fmt.Sprint(id))
	}
	if len(present) > 0 {
		t.Errorf("%s has %d calls that nobody sent", n.config.Name, len(present))
	}
}

// runWriter proposes calls until stop is closed, moving to the next node after each failure. It reads every
// tenth acknowledged call back from one of the nodes.
func runWriter(nodes []*nodeProcess, l *writeLedger, writer int, stop <-chan struct{}) {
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
			if conn, err = net.DialTimeout("tcp", nodes[nodeIndex%len(nodes)].config.Control, time.Second); err != nil {
				conn = nil
				switchNode()
				time.Sleep(20 * time.Millisecond) // a client's pause
				continue
			}
		}
		id := l.next.Add(1)
		resp, _, err := roundTrip(conn, fmt.Sprintf("propose %d", id), time.Second)
		if err != nil {
			resp = "unknown" // the node may have received the request
		}
		l.record(id, resp)
		if resp != "ok" {
			switchNode()
			time.Sleep(20 * time.Millisecond)
			continue
		}
		if id%10 == 0 {
			reader := nodes[int(id/10)%len(nodes)]
			if resp, _, err := reader.request(fmt.Sprintf("read %d", id), time.Second); err == nil && resp == "no" {
				l.mu.Lock()
				l.staleReads = append(l.staleReads,
					fmt.Sprintf("%s read linearizably and missed acknowledged %d", reader.config.Name, id))
				l.mu.Unlock()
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

func startProcesses(t *testing.T, size int, mutate func(*processConfig)) (nodes []*nodeProcess) {
	t.Helper()
	dir := t.TempDir()
	var members []Member
	var controls []string
	for i := range size {
		addresses := testkit.FreeAddresses(t, 2)
		members = append(members, Member{Name: fmt.Sprintf("queue-%d", i), RaftAddress: addresses[0]})
		controls = append(controls, addresses[1])
	}
	for i, m := range members {
		p := &nodeProcess{t: t, config: processConfig{
			Name: m.Name, Members: members, Dir: filepath.Join(dir, m.Name), Control: controls[i],
		}}
		if mutate != nil {
			mutate(&p.config)
		}
		p.start()
		t.Cleanup(p.kill)
		nodes = append(nodes, p)
	}
	return nodes
}
