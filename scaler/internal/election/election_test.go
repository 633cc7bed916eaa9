package election_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/election"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var errDown = errors.New("the queue is down")

// fakeQueue implements sessions and one lock like the real queue, which the integration tests cover.
type fakeQueue struct {
	mu         sync.Mutex
	down       bool
	hasNoCalls bool // heartbeats say that no function has calls
	logIndex   uint64
	sessions   map[uint64]*session
	lockHolder uint64
	token      uint64
}

type session struct {
	name, incarnation string
	lastHeartbeatAt   time.Time
}

func newFakeQueue() *fakeQueue { return &fakeQueue{sessions: map[uint64]*session{}} }

func (q *fakeQueue) setDown(down bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.down = down
}

// expireSessions ends the sessions whose TTL has passed. The caller holds mu.
func (q *fakeQueue) expireSessions() {
	for id, s := range q.sessions {
		if time.Since(s.lastHeartbeatAt) >= wire.ScalerSessionTTL {
			q.endSession(id)
		}
	}
}

func (q *fakeQueue) endSession(id uint64) {
	delete(q.sessions, id)
	if q.lockHolder == id {
		q.lockHolder = 0
	}
}

func (q *fakeQueue) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.down {
		return nil, errDown
	}
	q.expireSessions()
	q.logIndex++
	switch op := op.GetOp().(type) {
	case *wire.Op_OpenSession:
		for id, s := range q.sessions {
			if s.name == op.OpenSession.GetName() {
				if s.incarnation == op.OpenSession.GetIncarnation() {
					return &wire.OpResult{Code: wire.Code_CODE_OK, Index: id}, nil
				}
				q.endSession(id)
			}
		}
		q.sessions[q.logIndex] = &session{op.OpenSession.GetName(), op.OpenSession.GetIncarnation(), time.Now()}
		return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.logIndex}, nil
	case *wire.Op_CloseSession:
		q.endSession(op.CloseSession.GetSession())
	case *wire.Op_ReleaseLock:
		if q.lockHolder == op.ReleaseLock.GetSession() {
			q.lockHolder = 0
		}
	case *wire.Op_AcquireLock:
		id := op.AcquireLock.GetSession()
		if q.sessions[id] == nil {
			return &wire.OpResult{Code: wire.Code_CODE_STALE}, nil
		}
		if q.lockHolder == 0 {
			q.lockHolder = id
			q.token = q.logIndex
		}
		if q.lockHolder != id {
			return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil
		}
		return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.token}, nil
	}
	return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.logIndex}, nil
}

func (q *fakeQueue) Heartbeat(_ context.Context, r *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.down {
		return nil, errDown
	}
	q.expireSessions()
	s := q.sessions[r.GetSession()]
	if s == nil || s.incarnation != r.GetIncarnation() {
		return &wire.HeartbeatResponse{Code: wire.Code_CODE_STALE}, nil
	}
	s.lastHeartbeatAt = time.Now()
	return &wire.HeartbeatResponse{
		Code:      wire.Code_CODE_OK,
		NoDemand:  q.hasNoCalls,
		LockTaken: q.lockHolder != 0 && q.lockHolder != r.GetSession(),
	}, nil
}

// candidate is a running elector. It records whether it leads, and the tokens of its terms.
type candidate struct {
	name       string
	stop       context.CancelFunc
	done       chan struct{}
	mu         sync.Mutex
	leads      bool
	termTokens []uint64
	resign     chan error
}

func (c *candidate) isLeading() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leads
}

func startCandidate(t *testing.T, q election.Queue, name, incarnation string) *candidate {
	t.Helper()
	return startCandidateWith(t, election.Options{Queue: q, Name: name, Incarnation: incarnation})
}

func startCandidateWith(t *testing.T, options election.Options) *candidate {
	t.Helper()
	options.Log = slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(t.Context())
	c := &candidate{name: options.Name, stop: cancel, done: make(chan struct{}), resign: make(chan error)}
	elector := election.New(options)
	go func() {
		defer close(c.done)
		_ = elector.Run(ctx, func(ctx context.Context, term election.Term) error {
			c.mu.Lock()
			c.leads, c.termTokens = true, append(c.termTokens, term.FencingToken)
			c.mu.Unlock()
			defer func() {
				c.mu.Lock()
				c.leads = false
				c.mu.Unlock()
			}()
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-c.resign:
				return err
			}
		})
	}()
	t.Cleanup(func() { cancel(); <-c.done })
	return c
}

func TestStandbyTakesOverWhenLeaderStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		a := startCandidate(t, q, "scaler-0", "1")
		synctest.Sleep(time.Second)
		b := startCandidate(t, q, "scaler-1", "1")
		synctest.Sleep(time.Minute)
		if !a.isLeading() || b.isLeading() {
			t.Fatalf("a leads: %v, b leads: %v", a.isLeading(), b.isLeading())
		}
		a.stop()
		<-a.done
		synctest.Sleep(600 * time.Millisecond)
		if !b.isLeading() {
			t.Error("the lock was given back, and nobody leads 600 ms later")
		}
		if b.termTokens[0] <= a.termTokens[0] {
			t.Errorf("the tokens must grow: %v, then %v", a.termTokens, b.termTokens)
		}
	})
}

// startWithLockNotices starts a candidate that, if busConnected is true, relies on notices that the lock may
// be free. It returns the signal that delivers them.
func startWithLockNotices(t *testing.T, q election.Queue, name string, connected bool) (*candidate, notify.Signal) {
	t.Helper()
	lockNotice := notify.NewSignal()
	return startCandidateWith(t, election.Options{
		Queue:            q,
		Name:             name,
		Incarnation:      "1",
		LockMayBeFree:    lockNotice,
		NoticesAvailable: func() bool { return connected },
	}), lockNotice
}

func TestHowSoonAFreeLockIsTaken(t *testing.T) {
	t.Parallel()
	for caseName, tc := range map[string]struct {
		busConnected, noticeSent bool
		maxDelay                 time.Duration
	}{
		"with a notice":      {true, true, 0},
		"without the bus":    {false, false, 500 * time.Millisecond},
		"with a lost notice": {true, false, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newFakeQueue()
			a := startCandidate(t, q, "scaler-0", "1")
			synctest.Sleep(time.Second)
			b, lockNotice := startWithLockNotices(t, q, "scaler-1", tc.busConnected)
			synctest.Sleep(time.Minute)
			a.stop()
			<-a.done
			if tc.noticeSent {
				lockNotice.Send()
			}
			synctest.Sleep(tc.maxDelay)
			if !b.isLeading() {
				t.Errorf("%s: nobody leads after %v", caseName, tc.maxDelay)
			}
		})
	}
}

func TestIdleScalersSendFewOperations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q, demand := newFakeQueue(), notify.NewSignal()
		q.hasNoCalls = true
		startCandidateWith(t, election.Options{Queue: q, Name: "scaler-0", Incarnation: "1", MayHaveQueuedCalls: demand})
		synctest.Sleep(time.Second)
		startWithLockNotices(t, q, "scaler-1", true)
		synctest.Sleep(time.Minute)
		q.mu.Lock()
		if q.logIndex > 12 || len(demand) > 0 {
			t.Errorf("%d operations in a minute, and %d signals of demand", q.logIndex, len(demand))
		}
		q.hasNoCalls = false
		q.mu.Unlock()
		synctest.Sleep(wire.HeartbeatInterval)
		if len(demand) == 0 {
			t.Error("the leader is not told that the queue has calls")
		}
	})
}

func TestResignedLeaderDoesNotReacquireAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, lockNotice := startWithLockNotices(t, newFakeQueue(), "scaler-0", true)
		synctest.Sleep(time.Second)
		lockNotice.Send()
		a.resign <- errors.New("the leader resigns")
		synctest.Sleep(400 * time.Millisecond)
		if a.isLeading() {
			t.Error("it has taken the lock back at once")
		}
	})
}

// partitionedQueue makes one scaler's requests hang while partitioned is set.
type partitionedQueue struct {
	*fakeQueue
	mu          sync.Mutex
	partitioned bool
}

func (q *partitionedQueue) isPartitioned() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.partitioned
}

func (q *partitionedQueue) setPartitioned(cut bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.partitioned = cut
}

func (q *partitionedQueue) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	if q.isPartitioned() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return q.fakeQueue.Do(ctx, op)
}

func (q *partitionedQueue) Heartbeat(ctx context.Context, r *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	if q.isPartitioned() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return q.fakeQueue.Heartbeat(ctx, r)
}

func TestPartitionedLeaderStopsBeforeAnotherStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		link := &partitionedQueue{fakeQueue: q}
		a := startCandidate(t, link, "scaler-0", "1")
		synctest.Sleep(time.Second)
		b := startCandidate(t, q, "scaler-1", "1")
		synctest.Sleep(5500 * time.Millisecond)
		link.setPartitioned(true)
		stoppedAfter := time.Duration(-1)
		for partitionedAt := time.Now(); time.Since(partitionedAt) < 12*time.Second; {
			synctest.Sleep(10 * time.Millisecond)
			if a.isLeading() && b.isLeading() {
				t.Fatalf("two lead, %s after the cut", time.Since(partitionedAt))
			}
			if stoppedAfter < 0 && !a.isLeading() {
				stoppedAfter = time.Since(partitionedAt)
			}
		}
		if !b.isLeading() {
			t.Error("nobody took over within 12 s")
		}
		if stoppedAfter > wire.ScalerSessionTTL {
			t.Errorf("it led for %s after the cut", stoppedAfter)
		}
		link.setPartitioned(false)
		synctest.Sleep(10 * time.Second)
		if a.isLeading() || !b.isLeading() {
			t.Error("the one that was cut off took the lead from the other")
		}
	})
}

func TestQueueOutageEndsTermUntilRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		a := startCandidate(t, q, "scaler-0", "1")
		synctest.Sleep(time.Second)
		q.setDown(true)
		synctest.Sleep(4 * time.Second)
		if !a.isLeading() {
			t.Error("a short outage ended the term")
		}
		q.setDown(false)
		synctest.Sleep(2 * time.Second)
		q.setDown(true)
		synctest.Sleep(8 * time.Second)
		if a.isLeading() {
			t.Error("it leads although the lock may be lost")
		}
		q.setDown(false)
		synctest.Sleep(3 * time.Second)
		if !a.isLeading() {
			t.Error("it does not lead again")
		}
	})
}

func TestRestartedLeaderTakesLockAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		link := &partitionedQueue{fakeQueue: q}
		dead := startCandidate(t, link, "scaler-0", "1")
		synctest.Sleep(time.Second)
		link.setPartitioned(true) // like kill -9: the lock is not released
		restarted := startCandidate(t, q, "scaler-0", "2")
		synctest.Sleep(100 * time.Millisecond)
		if !restarted.isLeading() {
			t.Error("the new incarnation waits for the old one's session")
		}
		synctest.Sleep(10 * time.Second)
		if dead.isLeading() {
			t.Error("the old incarnation still leads")
		}
	})
}

func TestAResignedLeaderRunsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		a := startCandidate(t, q, "scaler-0", "1")
		synctest.Sleep(time.Second)
		a.resign <- errors.New("the leader resigns")
		synctest.Sleep(time.Second)
		if !a.isLeading() || len(a.termTokens) != 2 || a.termTokens[1] <= a.termTokens[0] {
			t.Errorf("leading %v, terms %v: want a second term with a higher token", a.isLeading(), a.termTokens)
		}
	})
}
