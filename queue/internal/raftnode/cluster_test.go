package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// cluster is a set of nodes that run in this process, each with its own directory.
type cluster struct {
	t       testing.TB
	configs []Config
	nodes   []*Node // nil while the node is down
}

// newCluster starts a cluster of size nodes. adjustConfig, if not nil, may change the configuration of each
// node.
func newCluster(t testing.TB, size int, adjustConfig func(*Config)) *cluster {
	t.Helper()
	c := newStoppedCluster(t, size, adjustConfig)
	for i := range size {
		c.start(i)
	}
	return c
}

// newStoppedCluster is like newCluster, but starts no node.
func newStoppedCluster(t testing.TB, size int, adjustConfig func(*Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, nodes: make([]*Node, size)}
	var members []Member
	// FreeAddresses does not return the addresses of recent tests, whose nodes might still dial them.
	for i, address := range testkit.FreeAddresses(t, size) {
		members = append(members, Member{Name: fmt.Sprintf("queue-%d", i), RaftAddress: address})
	}
	log := testLog(t)
	dir := t.TempDir()
	for i := range size {
		config := Config{
			Name:          members[i].Name,
			Members:       members,
			ListenAddress: members[i].RaftAddress,
			Dir:           filepath.Join(dir, members[i].Name),
			Log:           log,
		}
		if adjustConfig != nil {
			adjustConfig(&config)
		}
		c.configs = append(c.configs, config)
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			c.kill(i)
		}
	})
	return c
}

// testLog returns a logger whose output is shown if the test fails, or immediately if TEST_LOG is set.
func testLog(t testing.TB) *slog.Logger {
	if os.Getenv("TEST_LOG") != "" {
		return verboseLog()
	}
	return testkit.Log(t)
}

func verboseLog() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (c *cluster) start(i int) *Node {
	c.t.Helper()
	n, err := Open(c.configs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	if socket.IsSimulated() {
		delayLeaderChecks(n)
	}
	c.nodes[i] = n
	return n
}

// delayLeaderChecks lets virtual time pass before each check of the leadership. A read is confirmed only by
// heartbeats that are sent later than it began, and the virtual clock stands still while goroutines run.
func delayLeaderChecks(n *Node) {
	n.leaderChecks.mu.Lock()
	defer n.leaderChecks.mu.Unlock()
	verify := n.leaderChecks.verify
	n.leaderChecks.verify = func() error {
		time.Sleep(time.Millisecond)
		return verify()
	}
}

// kill stops a node without transferring leadership, like a crash, except that unsynced writes survive.
func (c *cluster) kill(i int) {
	n := c.nodes[i]
	if n == nil {
		return
	}
	c.nodes[i] = nil
	n.stopOnce.Do(func() {
		n.cancelLifetime()
		n.stopErr = n.raft.Shutdown().Error()
		n.batcher.abandonInFlight()
		n.background.Wait()
		_ = n.network.Close()
		_ = n.store.Close()
		_ = n.diskLog.Close()
	})
}

// waitForLeader waits for a leader that has caught up with the log and is serving, and returns its position
// in c.nodes.
func (c *cluster) waitForLeader() int {
	c.t.Helper()
	leaderIndex := -1
	eventually(c.t, "a leader that has caught up", func() bool {
		for i, n := range c.nodes {
			if n != nil && n.IsServingAsLeader() {
				leaderIndex = i
				return true
			}
		}
		return false
	})
	return leaderIndex
}

// waitForEqualStates waits until all running nodes have the same state, and returns its hash.
func (c *cluster) waitForEqualStates() (hash uint64) {
	c.t.Helper()
	eventually(c.t, "equal states on all nodes", func() bool {
		var hashes []uint64
		for _, n := range c.nodes {
			if n != nil {
				n.View(func(m *fsm.Machine) { hashes = append(hashes, m.Hash()) })
			}
		}
		hash = hashes[0]
		for _, h := range hashes {
			if h != hash {
				return false
			}
		}
		return true
	})
	return hash
}

// eventually waits up to 20 s for cond. In real time, it waits as long as testkit.Eventually does.
func eventually(t testing.TB, description string, cond func() bool) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, description, cond)
}

// checkElapsed checks that want has passed in virtual time since startedAt.
func checkElapsed(t *testing.T, description string, startedAt time.Time, want time.Duration) {
	t.Helper()
	if took := time.Since(startedAt); took != want {
		t.Errorf("%s took %v, want %v", description, took, want)
	}
}

// requireError ends the test unless err wraps want and its message contains wantText.
func requireError(t testing.TB, description string, err, want error, wantText string) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s: error = %v, want %v", description, err, want)
	}
	if !strings.Contains(err.Error(), wantText) {
		t.Fatalf("%s: error = %v, want it to contain %q", description, err, wantText)
	}
}

// mustReadPayload returns the payload with the sequence number seq, and ends the test if n cannot read it.
func mustReadPayload(t testing.TB, n *Node, seq uint64) []byte {
	t.Helper()
	payload, err := n.Payload(seq)
	if err != nil {
		t.Fatalf("Payload(%d) on %s failed: %v", seq, n.Name(), err)
	}
	return payload
}

func callID(n uint64) (id raftcmd.ID) {
	binary.BigEndian.PutUint64(id[8:], n)
	return id
}

// acceptCallCommands returns the command that queues a call with the ID callID(n).
func acceptCallCommands(n uint64, payload []byte) []raftcmd.Command {
	return []raftcmd.Command{raftcmd.Accept{ID: callID(n), Function: "f", Payload: payload}}
}

// mustPropose proposes to the current leader, retrying until it succeeds. Use it for test setup only: it also
// retries after an unknown outcome, so the commands must be safe to apply twice.
func (c *cluster) mustPropose(commands []raftcmd.Command) []fsm.Result {
	c.t.Helper()
	var results []fsm.Result
	eventually(c.t, "accepted proposal", func() bool {
		r, _, err := c.nodes[c.waitForLeader()].Propose(context.Background(), commands)
		if err != nil && !isUnknownOrNotSubmitted(err) {
			c.t.Fatalf("Propose() = %v, want success, ErrOutcomeUnknown or an error that means not submitted", err)
		}
		results = r
		return err == nil
	})
	return results
}

// isNotSubmitted reports whether err guarantees that the proposal never reached Raft.
func isNotSubmitted(err error) bool {
	var notLeader ErrNotLeader
	return errors.As(err, &notLeader) || errors.Is(err, ErrBusy) || errors.Is(err, ErrStopped)
}

// isUnknownOrNotSubmitted reports whether a valid proposal may end with err, as when the leader changes.
func isUnknownOrNotSubmitted(err error) bool {
	return errors.Is(err, ErrOutcomeUnknown) || isNotSubmitted(err)
}
