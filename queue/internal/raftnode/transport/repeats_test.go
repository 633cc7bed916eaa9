package transport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestOnlyRepeatsToHealthyFollowerAreSkipped(t *testing.T) {
	t.Parallel()
	type message = raft.AppendEntriesRequest
	const soon, fresh = 75 * time.Millisecond, 100 * time.Millisecond
	first := message{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 6}
	for name, tc := range map[string]struct {
		change                func(*message)
		after, sinceConfirmed time.Duration
		failures              uint64
		wantSkip              bool
	}{
		"the same":               {nil, soon, fresh, 0, true},
		"much later":             {nil, RepeatInterval, fresh, 0, false},
		"heartbeats are late":    {nil, soon, testElectionTimeout / 3, 0, false},
		"a heartbeat has failed": {nil, soon, fresh, 1, false},
		"more is committed":      {func(q *message) { q.LeaderCommitIndex++ }, soon, fresh, 0, false},
		"another entry":          {func(q *message) { q.PrevLogEntry++ }, soon, fresh, 0, false},
		"another entry's term":   {func(q *message) { q.PrevLogTerm++ }, soon, fresh, 0, false},
		"another term":           {func(q *message) { q.Term++ }, soon, fresh, 0, false},
		"entries":                {func(q *message) { q.Entries = []*raft.Log{{}} }, soon, fresh, 0, false},
	} {
		var r repeatFilter
		now := time.Unix(1000, 0)
		if r.canSkip(now, &first, followerContact{confirmedAt: now, electionTimeout: testElectionTimeout}) {
			t.Fatal("the first request of a pipeline was skipped")
		}
		second := first
		if tc.change != nil {
			tc.change(&second)
		}
		now = now.Add(tc.after)
		c := followerContact{
			confirmedAt: now.Add(-tc.sinceConfirmed), failedHeartbeats: tc.failures, electionTimeout: testElectionTimeout,
		}
		if got := r.canSkip(now, &second, c); got != tc.wantSkip {
			t.Errorf("%s: canSkip = %v, want %v", name, got, tc.wantSkip)
		}
	}
}

// countedPipeline counts requests and never responds.
type countedPipeline struct{ sent int }

func (p *countedPipeline) AppendEntries(
	*raft.AppendEntriesRequest, *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.sent++
	return nil, nil
}
func (p *countedPipeline) Consumer() <-chan raft.AppendFuture { return nil }
func (p *countedPipeline) Close() error                       { return nil }

// unreachableStream is a raft.StreamLayer on which every dial fails.
type unreachableStream struct{ closed chan struct{} }

func (s unreachableStream) Accept() (net.Conn, error) { <-s.closed; return nil, net.ErrClosed }
func (s unreachableStream) Close() error              { close(s.closed); return nil }
func (s unreachableStream) Addr() net.Addr            { return advertisedAddr("leader:1") }
func (s unreachableStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, net.ErrClosed
}

func TestIdlePipelineSkipsRepeatsWhileHeartbeatsSucceed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: unreachableStream{make(chan struct{})}, Logger: hclog.NewNullLogger(),
		})
		defer func() { _ = network.Close() }()
		guarded := newTestGuarded(t, network)
		inner := &countedPipeline{}
		p := newGuardedPipeline(guarded, "follower", inner)
		defer func() { _ = p.Close() }()
		repeat := func(what string, times int, responder string, want int) {
			t.Helper()
			inner.sent = 0
			for range times {
				guarded.Confirmations.Record(responder, time.Now(), 2, 2)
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
		repeat("healthy follower", 290, "follower", 3)
		repeat("only another node responds", 5, "other", 5)
		repeat("the follower responds again", 3, "follower", 0)
		heartbeat := &raft.AppendEntriesRequest{Term: 2}
		if guarded.AppendEntries("follower", "follower:1", heartbeat, &raft.AppendEntriesResponse{}) == nil {
			t.Fatal("the heartbeat succeeded unexpectedly")
		}
		repeat("after a failed heartbeat", 3, "follower", 1)
	})
}
