package transport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A repeat is an AppendEntries request without entries that is identical to the previous one in its pipeline,
// the leader's stream of requests to one follower. It can be skipped if the follower is healthy: no heartbeat
// has failed since the previous request, and the last response is younger than a third of the election
// timeout.
func TestOnlyRepeatsToHealthyFollowerAreSkipped(t *testing.T) {
	t.Parallel()
	type message = raft.AppendEntriesRequest
	const shortDelay, recentAck = 75 * time.Millisecond, 100 * time.Millisecond
	first := message{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 6}
	for name, tc := range map[string]struct {
		change func(*message)
		// When the second request is due, this much time has passed since the first one and since the
		// follower last confirmed the leadership by responding.
		sinceFirst, sinceConfirmed time.Duration
		// failures is the number of heartbeats that failed between the two requests.
		failures uint64
		wantSkip bool
	}{
		"identical request":      {nil, shortDelay, recentAck, 0, true},
		"repeat interval over":   {nil, RepeatInterval, recentAck, 0, false},
		"heartbeats are late":    {nil, shortDelay, testElectionTimeout / 3, 0, false},
		"a heartbeat has failed": {nil, shortDelay, recentAck, 1, false},
		"higher commit index":    {func(req *message) { req.LeaderCommitIndex++ }, shortDelay, recentAck, 0, false},
		"other previous index":   {func(req *message) { req.PrevLogEntry++ }, shortDelay, recentAck, 0, false},
		"other previous term":    {func(req *message) { req.PrevLogTerm++ }, shortDelay, recentAck, 0, false},
		"another term":           {func(req *message) { req.Term++ }, shortDelay, recentAck, 0, false},
		"request has entries":    {func(req *message) { req.Entries = []*raft.Log{{}} }, shortDelay, recentAck, 0, false},
	} {
		var r repeatFilter
		now := time.Unix(1000, 0)
		if r.trySkip(now, &first, followerContact{confirmedAt: now, electionTimeout: testElectionTimeout}) {
			t.Fatal("the first request of a pipeline was skipped")
		}
		second := first
		if tc.change != nil {
			tc.change(&second)
		}
		now = now.Add(tc.sinceFirst)
		c := followerContact{
			confirmedAt:     now.Add(-tc.sinceConfirmed),
			failedRequests:  tc.failures,
			electionTimeout: testElectionTimeout,
		}
		if got := r.trySkip(now, &second, c); got != tc.wantSkip {
			t.Errorf("%s: trySkip = %v, want %v", name, got, tc.wantSkip)
		}
	}
}

// countedPipeline counts requests and never responds.
type countedPipeline struct{ sentCount int }

func (p *countedPipeline) AppendEntries(
	*raft.AppendEntriesRequest, *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.sentCount++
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
			Stream: unreachableStream{make(chan struct{})},
			Logger: hclog.NewNullLogger(),
		})
		defer func() { _ = network.Close() }()
		// guarded and p are the wrappers under test. Only the requests that p does not skip reach inner.
		guarded := newTestTransport(t, network)
		inner := &countedPipeline{}
		p := newGuardedPipeline(guarded, "follower", inner)
		defer func() { _ = p.Close() }()
		sendRepeats := func(situation string, times int, responder string, wantSent int) {
			t.Helper()
			inner.sentCount = 0
			for range times {
				// Simulate a successful heartbeat, with request and response both in term 2.
				guarded.Confirmations.Record(responder, time.Now(), 2, 2)
				<-time.After(100 * time.Millisecond)
				req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}
				if _, err := p.AppendEntries(req, &raft.AppendEntriesResponse{}); err != nil {
					t.Fatal(err)
				}
			}
			if inner.sentCount != wantSent {
				t.Errorf("%s: %d of %d messages are sent, want %d", situation, inner.sentCount, times, wantSent)
			}
		}
		// In 29 s, one request is sent at the start and one after each RepeatInterval (10 s).
		sendRepeats("healthy follower", 290, "follower", 3)
		sendRepeats("only another node responds", 5, "other", 5)
		sendRepeats("the follower responds again", 3, "follower", 0)
		heartbeat := &raft.AppendEntriesRequest{Term: 2}
		if guarded.AppendEntries("follower", "follower:1", heartbeat, &raft.AppendEntriesResponse{}) == nil {
			t.Fatal("the heartbeat succeeded, want an error")
		}
		sendRepeats("after a failed heartbeat", 3, "follower", 1)
	})
}
