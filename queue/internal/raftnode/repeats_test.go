package raftnode

import (
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlyARepeatToAFollowerThatAnswersIsNeedless(t *testing.T) {
	t.Parallel()
	type message = raft.AppendEntriesRequest
	const soon, fresh = 75 * time.Millisecond, 100 * time.Millisecond
	first := message{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 6}
	for what, x := range map[string]struct {
		change        func(*message)
		after, silent time.Duration
		failures      uint64
		needless      bool
	}{
		"the same":               {nil, soon, fresh, 0, true},
		"much later":             {nil, repeatEvery, fresh, 0, false},
		"heartbeats are late":    {nil, soon, electionTimeout / 3, 0, false},
		"a heartbeat has failed": {nil, soon, fresh, 1, false},
		"more is committed":      {func(q *message) { q.LeaderCommitIndex++ }, soon, fresh, 0, false},
		"another entry":          {func(q *message) { q.PrevLogEntry++ }, soon, fresh, 0, false},
		"another entry's term":   {func(q *message) { q.PrevLogTerm++ }, soon, fresh, 0, false},
		"another term":           {func(q *message) { q.Term++ }, soon, fresh, 0, false},
		"entries":                {func(q *message) { q.Entries = []*raft.Log{{}} }, soon, fresh, 0, false},
	} {
		var r repeats
		now := time.Unix(1000, 0)
		if r.needless(now, &first, contact{confirmed: now, timeout: electionTimeout}) {
			t.Fatal("the first message of a pipeline is left out")
		}
		second := first
		if x.change != nil {
			x.change(&second)
		}
		now = now.Add(x.after)
		c := contact{confirmed: now.Add(-x.silent), failures: x.failures, timeout: electionTimeout}
		if got := r.needless(now, &second, c); got != x.needless {
			t.Errorf("%s: needless %v, want %v", what, got, x.needless)
		}
	}
}

// countedPipeline counts messages, and answers none.
type countedPipeline struct{ sent int }

func (p *countedPipeline) AppendEntries(
	*raft.AppendEntriesRequest, *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.sent++
	return nil, nil
}
func (p *countedPipeline) Consumer() <-chan raft.AppendFuture { return nil }
func (p *countedPipeline) Close() error                       { return nil }

// noWay reaches nobody.
type noWay struct{ closed chan struct{} }

func (w noWay) Accept() (net.Conn, error) { <-w.closed; return nil, net.ErrClosed }
func (w noWay) Close() error              { close(w.closed); return nil }
func (w noWay) Addr() net.Addr            { return advertised("leader:1") }
func (w noWay) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, net.ErrClosed
}

func TestAnIdlePipelineSeldomSendsWhileHeartbeatsAreAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: noWay{make(chan struct{})}, Logger: hclogger(slog.New(slog.DiscardHandler)),
		})
		defer func() { _ = transport.Close() }()
		n := &Node{config: Config{Name: "leader", ElectionTimeout: electionTimeout}, where: &addresses{}}
		n.peers = &peers{node: n}
		n.filter = newFilter(n, transport)
		inner := &countedPipeline{}
		p := newFilteredPipeline(n.filter, "follower", inner)
		defer func() { _ = p.Close() }()
		repeat := func(what string, times int, answering string, want int) {
			t.Helper()
			inner.sent = 0
			for range times {
				n.filter.confirmations.answered(answering, time.Now(), 2, 2)
				<-time.After(100 * time.Millisecond)
				q := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}
				if _, err := p.AppendEntries(q, &raft.AppendEntriesResponse{}); err != nil {
					t.Fatal(err)
				}
			}
			if inner.sent != want {
				t.Errorf("%s: %d of %d messages are sent, want %d", what, inner.sent, times, want)
			}
		}
		repeat("all is well", 290, "follower", 3)
		repeat("only another node answers", 5, "other", 5)
		repeat("the follower answers again", 3, "follower", 0)
		heartbeat := &raft.AppendEntriesRequest{Term: 2}
		if n.filter.AppendEntries("follower", "follower:1", heartbeat, &raft.AppendEntriesResponse{}) == nil {
			t.Fatal("the heartbeat has arrived")
		}
		repeat("after a failed heartbeat", 3, "follower", 1)
	})
}

// A follower that starts again knows of nothing that is committed, and no new entry tells it.
func TestAFollowerThatStartsAgainInAnIdleClusterAppliesItsLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.mustPropose(accept(1, []byte("x")))
	c.settle()
	follower := (c.leader() + 1) % 3
	c.kill(follower)
	n := c.start(follower)
	eventually(t, "the leader's commit index", func() bool { return n.Commit() == c.nodes[c.leader()].Commit() })
	c.settle()
}
