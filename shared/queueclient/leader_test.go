package queueclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestClientFollowsLeaderRedirect(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		client := c.newClient(t)
		for i, n := range []*fakeNode{c.nodes[0], c.nodes[2], c.nodes[1]} { // each old leader names the new one
			c.setLeader(n)
			id := fmt.Sprint("id", i)
			r, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp(id))
			if err != nil {
				t.Fatalf("Do(%s) after the leader changed: %v", id, err)
			}
			if r.GetRepeated() {
				t.Fatalf("Do(%s) = %v, want a result that is not repeated", id, r)
			}
			if !c.isCommitted(id) {
				t.Fatalf("Do(%s) = %v, but the operation is not committed", id, r)
			}
		}
	})
}

func TestOperationSucceedsWhenLeaderStepsDown(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, code := range []wire.Code{wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN} {
			c := newCluster(t, 3)
			c.nodes[0].onSubmit = func(_ context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
				resp := respondWithCode(r, code)
				if code == wire.Code_CODE_UNKNOWN { // the batch was in fact committed
					c.nodes[0].commit(r)
				}
				c.setLeader(c.nodes[1])
				return resp, nil, true
			}
			r, err := c.newClient(t).Do(timeoutCtx(t, 5*time.Second), acceptOp("id"))
			if err != nil {
				t.Errorf("Do() after %v from the old leader: %v", code, err)
				continue
			}
			if got, want := r.GetRepeated(), code == wire.Code_CODE_UNKNOWN; got != want {
				t.Errorf("Repeated after %v from the old leader = %t, want %t", code, got, want)
			}
			if !c.isCommitted("id") {
				t.Errorf("Do() after %v from the old leader = %v, but the operation is not committed", code, r)
			}
		}
	})
}

func TestClientRecoversFromRedirectToDeadNode(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		client := c.newClient(t, func(o *Options) { o.LeaderWait = 5 * time.Second })
		dead := c.nodes[0]
		dead.proxy.Refuse()
		dead.proxy.ResetConnections()
		for _, n := range c.nodes[1:] { // both followers still name the dead node as leader
			n.mu.Lock()
			n.useReportedLeader, n.reportedLeader = true, dead.proxy.Addr()
			n.mu.Unlock()
		}
		done := make(chan error, 1)
		go func() {
			_, err := client.Do(timeoutCtx(t, 10*time.Second), acceptOp("id"))
			done <- err
		}()
		testkit.Eventually(t, 20*time.Second, "the dead one has been tried", func() bool {
			client.leader.mu.Lock()
			defer client.leader.mu.Unlock()
			return len(client.leader.distrustedUntil) > 0
		})
		c.setLeader(c.nodes[2]) // node 1 does not know of this election
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestOperationsAreRetriedAfterLeaderPauses(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		const attemptTimeout = time.Second
		client := c.newClient(t, func(o *Options) { o.RPCTimeout = attemptTimeout })
		if _, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp("before")); err != nil {
			t.Fatal(err)
		}
		c.nodes[0].proxy.Pause()
		c.setLeader(c.nodes[1])
		startedAt := time.Now()
		var callers sync.WaitGroup
		for i := range 20 { // most wait behind the two batches that are stuck at the paused node
			callers.Go(func() {
				r, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp(fmt.Sprint("id", i)))
				if err != nil {
					t.Errorf("Do(id%d) with the old leader paused: %v", i, err)
				}
				if r.GetRepeated() {
					t.Errorf("Do(id%d) = %v, want a result that is not repeated", i, r)
				}
			})
		}
		callers.Wait()
		if elapsed := time.Since(startedAt); elapsed != attemptTimeout {
			t.Errorf("took %v with attempts of %v", elapsed, attemptTimeout)
		}
		c.nodes[0].proxy.Resume() // the delayed batches reach a node that is no longer the leader
		if _, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp("after")); err != nil {
			t.Errorf("Do() after the old leader resumed: %v", err)
		}
	})
}

func TestPausedFollowerCausesNoDelay(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.setLeader(c.nodes[2])
		c.nodes[0].proxy.Pause()
		client := c.newClient(t, func(o *Options) { o.RPCTimeout = 30 * time.Second })
		startedAt := time.Now()
		if _, err := client.Do(timeoutCtx(t, 20*time.Second), acceptOp("id")); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(startedAt); elapsed != 0 {
			t.Errorf("Do() with a paused follower took %v, want no delay", elapsed)
		}
	})
}

// breakConnectionOnce makes the next Submit break its connection, before or after the batch is committed.
func breakConnectionOnce(n *fakeNode, afterCommit bool) {
	var once sync.Once
	n.onSubmit = func(ctx context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
		broken := false
		once.Do(func() {
			if afterCommit {
				n.commit(r)
			}
			n.proxy.ResetConnections()
			broken = true
		})
		if broken {
			panic(http.ErrAbortHandler)
		}
		return nil, nil, false
	}
}

func TestRetryAfterBrokenConnectionIsDeduplicated(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, afterCommit := range []bool{false, true} {
			c := newCluster(t, 1)
			breakConnectionOnce(c.nodes[0], afterCommit)
			startedAt := time.Now()
			r, err := c.newClient(t).Do(timeoutCtx(t, 5*time.Second), acceptOp("id"))
			if elapsed := time.Since(startedAt); err != nil || r.GetRepeated() != afterCommit || elapsed != 0 {
				t.Errorf("cut after the commit: %v; got %v, %v after %v", afterCommit, r, err, elapsed)
			}
		}
	})
}

func TestRejectedRetryKeepsOutcomeUnknown(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		n := c.nodes[0]
		breakConnectionOnce(n, true)
		breakFirstSubmit := n.onSubmit
		n.onSubmit = func(ctx context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
			breakFirstSubmit(ctx, r)
			return respondWithCode(r, wire.Code_CODE_CONFLICT), nil, true
		}
		client := c.newClient(t)
		if _, err := client.Do(timeoutCtx(t, 5*time.Second), cancelOp("id")); !errors.Is(err, ErrOutcomeUnknown) ||
			errors.Is(err, ErrNotApplied) {
			t.Errorf("Do() with a rejected retry = %v, want ErrOutcomeUnknown and not ErrNotApplied", err)
		}
		if r, err := client.Do(timeoutCtx(t, 5*time.Second), cancelOp("id")); err != nil ||
			r.GetCode() != wire.Code_CODE_CONFLICT || r.GetDetail() != "injected by the test" {
			t.Errorf("a refusal at the first attempt: %v, %v", r, err)
		}
	})
}

func TestRetryThatFindsNothingHasItsOwnError(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for code, want := range map[wire.Code]bool{wire.Code_CODE_NOT_FOUND: true, wire.Code_CODE_FULL: false} {
			c := newCluster(t, 1)
			n := c.nodes[0]
			breakConnectionOnce(n, true)
			breakFirstSubmit := n.onSubmit
			n.onSubmit = func(ctx context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
				breakFirstSubmit(ctx, r)
				return respondWithCode(r, code), nil, true
			}
			_, err := c.newClient(t).Do(timeoutCtx(t, 5*time.Second), cancelOp("id"))
			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("Do() with a retry that returns %v = %v, want ErrOutcomeUnknown", code, err)
			}
			if got := errors.Is(err, ErrNotFoundOnRetry); got != want {
				t.Errorf("errors.Is(%q, ErrNotFoundOnRetry) = %t, want %t", err, got, want)
			}
		}
	})
}

func TestUnknownOutcomeIsRetriedUntilDeadline(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		n := c.nodes[0]
		n.onSubmit = func(context.Context, *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
			c.setLeader(nil)
			n.proxy.ResetConnections()
			panic(http.ErrAbortHandler)
		}
		client := c.newClient(t)
		_, err := client.Do(timeoutCtx(t, 4*time.Second), acceptOp("id"))
		if !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied) {
			t.Errorf("Do() = %v, want ErrOutcomeUnknown and not ErrNotApplied", err)
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do() = %v, want it to wrap context.DeadlineExceeded", err)
		}
	})
}

func TestErrNoLeaderIsReturnedAfterLeaderWait(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*fakeCluster){
		"no leader is elected": func(*fakeCluster) {},
		"all nodes are down": func(c *fakeCluster) {
			for _, n := range c.nodes {
				n.proxy.Refuse()
				n.proxy.ResetConnections()
			}
		},
		"all nodes hang": func(c *fakeCluster) {
			for _, n := range c.nodes {
				n.proxy.Pause()
			}
		},
		"all nodes name a dead leader": func(c *fakeCluster) {
			c.nodes[0].proxy.Refuse()
			for _, n := range c.nodes {
				n.mu.Lock()
				n.useReportedLeader, n.reportedLeader = true, c.nodes[0].proxy.Addr()
				n.mu.Unlock()
			}
		},
		"leader redirects form a cycle": func(c *fakeCluster) {
			for i, n := range c.nodes {
				n.mu.Lock()
				n.useReportedLeader, n.reportedLeader = true, c.nodes[(i+1)%3].proxy.Addr()
				n.mu.Unlock()
			}
		},
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.setLeader(nil)
				inject(c)
				client := c.newClient(t, shortLeaderWait)
				startedAt := time.Now()
				checkElapsed := func(operation string) { // the wait ends after the search or backoff in progress
					if elapsed := time.Since(startedAt); elapsed < 300*time.Millisecond || elapsed > 550*time.Millisecond {
						t.Errorf("%s took %v with a wait of 300 ms", operation, elapsed)
					}
				}
				var callers sync.WaitGroup
				for i := range 50 {
					callers.Go(func() {
						defer checkElapsed("Do")
						_, err := client.Do(timeoutCtx(t, 10*time.Second), acceptOp(fmt.Sprint(i)))
						if !errors.Is(err, ErrNoLeader) {
							t.Errorf("Do() = %v, want ErrNoLeader", err)
						}
						if !errors.Is(err, ErrNotApplied) || errors.Is(err, ErrOutcomeUnknown) {
							t.Errorf("Do() = %v, want ErrNotApplied and not ErrOutcomeUnknown", err)
						}
					})
				}
				if _, err := client.GetCall(timeoutCtx(t, 10*time.Second), &wire.GetCallRequest{Id: []byte("x")}); !errors.Is(err,
					ErrNotApplied) {
					t.Errorf("reading: %v", err)
				}
				checkElapsed("GetCall")
				callers.Wait()
				if client.batcher.queuedOps != 0 || client.batcher.queuedBytes != 0 {
					t.Errorf("%d operations of %d bytes are still counted", client.batcher.queuedOps, client.batcher.queuedBytes)
				}
				for _, n := range c.nodes { // the search must back off
					n.mu.Lock()
					if n.notLeaderCount > 60 {
						t.Errorf("%s was asked %d times", n.name, n.notLeaderCount)
					}
					n.mu.Unlock()
				}
			})
		})
	}
}

func TestWrongTokenFailsImmediately(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		client := c.newClient(t, func(o *Options) { o.Token = "wrong"; o.LeaderWait = 20 * time.Second })
		client.leader.markLeader("http://" + c.nodes[0].proxy.Addr())
		_, err := client.Do(timeoutCtx(t, 5*time.Second), acceptOp("id"))
		if !errors.Is(err, ErrNotApplied) {
			t.Errorf("Do() with a wrong token = %v, want ErrNotApplied", err)
		}
		if connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("Do() with a wrong token = %v, want the code %v", err, connect.CodeUnauthenticated)
		}
		_, err = client.CoordinationState(timeoutCtx(t, 5*time.Second))
		if !errors.Is(err, ErrNotApplied) {
			t.Fatalf("Facts() with a wrong token = %v, want ErrNotApplied", err)
		}
		if want := "reading the scaler state"; !strings.Contains(err.Error(), want) {
			t.Errorf("Facts() with a wrong token = %v, want an error with %q", err, want)
		}
	})
}

// Under random faults, an operation reported as OK must be in the log, and one reported as not applied must
// never be.
func TestReportedOutcomesMatchLogUnderRandomFaults(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		random := rand.New(rand.NewPCG(seed, 1))
		var mu sync.Mutex
		randomInt := func(n int) int { mu.Lock(); defer mu.Unlock(); return random.IntN(n) }
		c := newCluster(t, 3)
		var lateCommits sync.WaitGroup
		for _, n := range c.nodes {
			n.onSubmit = func(ctx context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
				switch randomInt(12) {
				case 0: // disconnect before the commit
					n.proxy.ResetConnections()
					panic(http.ErrAbortHandler)
				case 1: // disconnect after the commit
					n.commit(r)
					n.proxy.ResetConnections()
					panic(http.ErrAbortHandler)
				case 2: // commit after the client has timed out
					lateCommits.Go(func() {
						<-ctx.Done()
						n.commit(r)
					})
					<-ctx.Done()
					return nil, ctx.Err(), true
				case 3:
					return respondWithCode(r, wire.Code_CODE_UNAVAILABLE), nil, true
				case 4:
					if randomInt(2) == 0 {
						n.commit(r)
					}
					return respondWithCode(r, wire.Code_CODE_UNKNOWN), nil, true
				case 5:
					c.setLeader(c.nodes[randomInt(3)])
					return nil, n.notLeaderError(), true
				case 6:
					c.setLeader(nil)
					return nil, n.notLeaderError(), true
				case 7:
					return respondWithCode(r, wire.Code_CODE_FULL), nil, true
				}
				return nil, nil, false
			}
		}
		client := c.newClient(t, func(o *Options) {
			o.LeaderWait = 50 * time.Millisecond
			o.RPCTimeout = 50 * time.Millisecond
		})
		callersDone := make(chan struct{})
		var faultInjector sync.WaitGroup
		faultInjector.Go(func() {
			for {
				select {
				case <-callersDone:
					return
				case <-time.After(20 * time.Millisecond):
					c.setLeader(c.nodes[randomInt(3)])
				}
			}
		})
		var callers sync.WaitGroup
		var outcomes sync.Map
		for i := range 16 {
			callers.Go(func() {
				for k := range 40 {
					id := fmt.Sprintf("%d-%d", i, k)
					ctx, stop := context.WithTimeout(t.Context(), time.Duration(20+randomInt(400))*time.Millisecond)
					r, err := client.Do(ctx, acceptOp(id))
					stop()
					switch {
					case err == nil && r.GetCode() == wire.Code_CODE_OK:
						outcomes.Store(id, "ok")
					case err == nil && r.GetCode() == wire.Code_CODE_FULL, errors.Is(err, ErrNotApplied) &&
						!errors.Is(err, ErrOutcomeUnknown):
						outcomes.Store(id, "none")
					case errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrNotApplied):
						outcomes.Store(id, "unknown")
					default:
						t.Errorf("Do(%s) = %v, %v, want CODE_OK, CODE_FULL, or one of ErrNotApplied and ErrOutcomeUnknown", id, r, err)
					}
				}
			})
		}
		callers.Wait()
		close(callersDone)
		faultInjector.Wait()
		client.Close()
		for _, n := range c.nodes {
			testkit.Eventually(t, 20*time.Second, "nothing is in flight", func() bool {
				n.mu.Lock()
				defer n.mu.Unlock()
				return n.inFlight == 0
			})
		}
		lateCommits.Wait()
		countByOutcome := map[string]int{}
		outcomes.Range(func(id, outcome any) bool {
			countByOutcome[outcome.(string)]++
			if c.isCommitted(id.(string)) != (outcome == "ok") && outcome != "unknown" {
				t.Errorf("%v ended as %v, committed: %v", id, outcome, c.isCommitted(id.(string)))
			}
			return true
		})
		t.Logf("outcomes: %v", countByOutcome)
	})
}
