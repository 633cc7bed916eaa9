package queueclient

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestReadsFollowTheLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		client := c.newClient(t)
		if _, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp("id")); err != nil {
			t.Fatal(err)
		}
		get := func() (*wire.GetCallResponse, error) {
			return client.GetCall(timeoutCtx(t, 5*time.Second), &wire.GetCallRequest{Id: []byte("id")})
		}
		if r, err := get(); err != nil || r.GetCall() == nil {
			t.Fatalf("GetCall() = %v, %v, want the call and no error", r, err)
		}
		c.setLeader(c.nodes[2])
		if r, err := get(); err != nil || r.GetCall() == nil {
			t.Errorf("GetCall() after the leadership moved = %v, %v, want the call and no error", r, err)
		}
		c.nodes[2].proxy.Pause()
		c.setLeader(c.nodes[1])
		if r, err := get(); err != nil || r.GetCall() == nil {
			t.Errorf("GetCall() with the old leader paused = %v, %v, want the call and no error", r, err)
		}
		r, err := client.Cluster(timeoutCtx(t, 5*time.Second))
		if err != nil {
			t.Fatalf("Cluster() with the old leader paused: %v", err)
		}
		if got, want := r.GetLeader(), "queue-1"; got != want {
			t.Errorf("leader in Cluster() = %q, want %q", got, want)
		}
	})
}

// A redrive requeues dead letters (permanently failed calls) and returns their number. That number is correct
// only if the redrive ran once, so the request must not be retried.
func TestNonIdempotentOperatorRequestIsNotRetried(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		client := c.newClient(t)
		var executions atomic.Int64
		var shouldFail atomic.Bool
		for _, n := range c.nodes {
			n.onAsk = func() (*wire.AskResponse, error) {
				executions.Add(1)
				if shouldFail.Load() {
					return nil, connect.NewError(connect.CodeAborted, errors.New("some of them"))
				}
				return &wire.AskResponse{Status: 200}, nil
			}
		}
		redrive := func() (*wire.AskResponse, error) {
			return client.ForwardOperatorRequest(timeoutCtx(t, 20*time.Second), &wire.AskRequest{Method: "POST"})
		}
		c.setLeader(c.nodes[2])
		if r, err := redrive(); err != nil || r.GetStatus() != 200 || executions.Load() != 1 {
			t.Fatalf("with a follower as first endpoint: %v, %v, %d executions", r, err, executions.Load())
		}
		shouldFail.Store(true)
		if _, err := redrive(); !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied) ||
			executions.Load() != 2 {
			t.Errorf("after an aborted attempt: %v, %d executions", err, executions.Load())
		}
		c.setLeader(nil)
		client = c.newClient(t, shortLeaderWait)
		if _, err := redrive(); !errors.Is(err, ErrNotApplied) || errors.Is(err, ErrOutcomeUnknown) ||
			executions.Load() != 2 {
			t.Errorf("without a leader: %v, %d times", err, executions.Load())
		}
	})
}

func TestDeliverFindsTheLeaderAgain(t *testing.T) {
	for name, isPreviousRelease := range map[string]bool{"this release": false, "previous release": true} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				testDeliverFindsTheLeaderAgain(t, newCluster(t, 3, func(c *fakeCluster) {
					c.isPreviousRelease = isPreviousRelease
				}))
			})
		})
	}
}

// openWelcomedStream opens streams until one is welcomed, which must be by wantNode.
func openWelcomedStream(t *testing.T, client *Client, wantNode string) *Stream {
	t.Helper()
	for ctx := timeoutCtx(t, 10*time.Second); ; {
		s, _, err := client.Deliver(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.SendBatch([]*wire.DeliverUp{{Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{Name: "edge-0"}}}})
		if m, _ := s.Receive(); m.GetWelcome() != nil {
			if node := m.GetWelcome().GetNode(); node != wantNode {
				t.Errorf("welcomed by %s, want %s", node, wantNode)
			}
			return s
		}
	}
}

func testDeliverFindsTheLeaderAgain(t *testing.T, c *fakeCluster) {
	client := c.newClient(t)
	openWelcomedStream(t, client, "queue-0")
	c.setLeader(c.nodes[1]) // the cached leader is stale: queue-0 rejects the stream and names queue-1
	s := openWelcomedStream(t, client, "queue-1")
	c.setLeader(c.nodes[2])
	startedAt := time.Now()
	c.nodes[1].proxy.Pause() // the stream must break by itself
	if m, err := s.Receive(); err == nil {
		t.Errorf("received %v from a paused node, want an error", m)
	}
	if elapsed := time.Since(startedAt); elapsed != 2500*time.Millisecond {
		t.Errorf("a paused node was noticed after %v, want 2.5s", elapsed)
	}
	s = openWelcomedStream(t, client, "queue-2")
	startedAt = time.Now()
	client.Close()
	if _, err := s.Receive(); err == nil || time.Since(startedAt) > 0 {
		t.Errorf("Receive() after Close = %v after %v, want an error at once", err, time.Since(startedAt))
	}
	if _, _, err := client.Deliver(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("Deliver() after Close = %v, want ErrClosed", err)
	}
}

func TestDeliverWaitsForALeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.setLeader(nil)
		client := c.newClient(t)
		openErr := make(chan error, 1)
		go func() {
			_, _, err := client.Deliver(timeoutCtx(t, 10*time.Second))
			openErr <- err
		}()
		testkit.Eventually(t, 20*time.Second, "it has tried a few times", func() bool {
			client.mu.Lock()
			defer client.mu.Unlock()
			return client.failedStreamCount > 3
		})
		c.setLeader(c.nodes[1])
		if err := <-openErr; err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := client.Deliver(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("Deliver() with a canceled context = %v, want context.Canceled", err)
		}
	})
}

func TestPullTableUsesFirstSyncedNode(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		want := []*wire.PullResponse{
			{Digest: &wire.TableDigest{Count: 2}, Full: true}, {Records: []*wire.FunctionRecord{{Name: "f"}}},
		}
		c.nodes[0].proxy.Pause()
		c.nodes[2].tablePages = want // node 1 has no copy of the function table
		client := c.newClient(t)
		pull := func() (pageCount int, lastErr error) {
			for _, err := range client.PullTable(timeoutCtx(t, 10*time.Second), nil) {
				if err != nil {
					return pageCount, err
				}
				pageCount++
			}
			return pageCount, nil
		}
		for range 3 { // start once at each node
			if n, err := pull(); n != 2 || err != nil {
				t.Errorf("%d pages, %v", n, err)
			}
		}
		c.nodes[2].tablePages = nil
		if n, err := pull(); n != 0 || connect.CodeOf(err) != connect.CodeUnavailable && err == nil {
			t.Errorf("%d pages, %v", n, err)
		}
		for range client.PullTable(t.Context(), nil) {
			break // stopping early must be safe
		}
	})
}
