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
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var errDown = errors.New("the queue is down")

// fakeQueue implements sessions and one lock like the real queue, which the integration tests cover.
type fakeQueue struct {
	mu         sync.Mutex
	down       bool
	oldRelease bool // heartbeat responses lack LockTaken
	empty      bool // heartbeats say that no function has calls
	index      uint64
	sessions   map[uint64]*session
	holder     uint64
	token      uint64
}

type session struct {
	name, incarnation string
	lastHeartbeat     time.Time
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
		if time.Since(s.lastHeartbeat) >= wire.ScalerSessionTTL {
			q.endSession(id)
		}
	}
}

func (q *fakeQueue) endSession(id uint64) {
	delete(q.sessions, id)
	if q.holder == id {
		q.holder = 0
	}
}

func (q *fakeQueue) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.down {
		return nil, errDown
	}
	q.expireSessions()
	q.index++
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
		q.sessions[q.index] = &session{op.OpenSession.GetName(), op.OpenSession.GetIncarnation(), time.Now()}
		return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.index}, nil
	case *wire.Op_CloseSession:
		q.endSession(op.CloseSession.GetSession())
	case *wire.Op_ReleaseLock:
		if q.holder == op.ReleaseLock.GetSession() {
			q.holder = 0
		}
	case *wire.Op_AcquireLock:
		id := op.AcquireLock.GetSession()
		if q.sessions[id] == nil {
			return &wire.OpResult{Code: wire.Code_CODE_STALE}, nil
		}
		if q.holder == 0 {
			q.holder, q.token = id, q.index
		}
		if q.holder != id {
			return &wire.OpResult{Code: wire.Code_CODE_CONFLICT}, nil
		}
		return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.token}, nil
	}
	return &wire.OpResult{Code: wire.Code_CODE_OK, Index: q.index}, nil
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
	s.lastHeartbeat = time.Now()
	return &wire.HeartbeatResponse{
		Code: wire.Code_CODE_OK, NoDemand: q.empty, LockTaken: !q.oldRelease && q.holder != 0 && q.holder != r.GetSession(),
	}, nil
}

// candidate is a running elector. It records whether it leads, and the tokens of its terms.
type candidate struct {
	name   string
	stop   context.CancelFunc
	ended  chan struct{}
	mu     sync.Mutex
	leads  bool
	terms  []uint64
	resign chan error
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
	s := &candidate{name: options.Name, stop: cancel, ended: make(chan struct{}), resign: make(chan error)}
	elector := election.New(options)
	go func() {
		defer close(s.ended)
		_ = elector.Run(ctx, func(ctx context.Context, term election.Term) error {
			s.mu.Lock()
			s.leads, s.terms = true, append(s.terms, term.Token)
			s.mu.Unlock()
			defer func() {
				s.mu.Lock()
				s.leads = false
				s.mu.Unlock()
			}()
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-s.resign:
				return err
			}
		})
	}()
	t.Cleanup(func() { cancel(); <-s.ended })
	return s
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestStandbyTakesOverWhenLeaderStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQueue()
		a := startCandidate(t, q, "scaler-0", "1")
		advance(time.Second)
		b := startCandidate(t, q, "scaler-1", "1")
		advance(time.Minute)
		if !a.isLeading() || b.isLeading() {
			t.Fatalf("a leads: %v, b leads: %v", a.isLeading(), b.isLeading())
		}
		a.stop()
		<-a.ended
		advance(600 * time.Millisecond)
		if !b.isLeading() {
			t.Error("the lock was given back, and nobody leads 600 ms later")
		}
		if b.terms[0] <= a.terms[0] {
			t.Errorf("the tokens must grow: %v, then %v", a.terms, b.terms)
		}
	})
}

// startWithHints starts a candidate that relies on hints if connected is true.
func startWithHints(t *testing.T, q election.Queue, name string, connected bool) (*candidate, notify.Signal) {
	t.Helper()
	hint := notify.New()
	return startCandidateWith(t, election.Options{
		Queue: q, Name: name, Incarnation: "1", LockMayBeFree: hint, NoticesAvailable: func() bool { return connected },
	}), hint
}

func TestHowSoonAFreeLockIsTaken(t *testing.T) {
	t.Parallel()
	for what, x := range map[string]struct {
		connected, hintSent, older bool
		within                     time.Duration
	}{
		"with a hint":                         {true, true, false, 0},
		"without the bus":                     {false, false, false, 500 * time.Millisecond},
		"with a lost hint":                    {true, false, false, time.Second},
		"with a lost hint and an older queue": {true, false, true, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newFakeQueue()
			q.oldRelease = x.older
			a := startCandidate(t, q, "scaler-0", "1")
			advance(time.Second)
			b, hint := startWithHints(t, q, "scaler-1", x.connected)
			advance(time.Minute)
			a.stop()
			<-a.ended
			if x.hintSent {
				hint.Send()
			}
			advance(x.within)
			if !b.isLeading() {
				t.Errorf("%s: nobody leads after %v", what, x.within)
			}
		})
	}
}

func TestIdleScalersSendFewOperations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q, demand := newFakeQueue(), notify.New()
		q.empty = true
		startCandidateWith(t, election.Options{Queue: q, Name: "scaler-0", Incarnation: "1", MayHaveDemand: demand})
		advance(time.Second)
		startWithHints(t, q, "scaler-1", true)
		advance(time.Minute)
		q.mu.Lock()
		if q.index > 12 || len(demand) > 0 {
			t.Errorf("%d operations in a minute, and %d signals of demand", q.index, len(demand))
		}
		q.empty = false
		q.mu.Unlock()
		advance(wire.HeartbeatEvery)
		if len(demand) == 0 {
			t.Error("the leader is not told that the queue has calls")
		}
	})
}

func TestResignedLeaderDoesNotReacquireAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, hint := startWithHints(t, newFakeQueue(), "scaler-0", true)
		advance(time.Second)
		hint.Send()
		a.resign <- election.ErrResign
		advance(400 * time.Millisecond)
		if a.isLeading() {
			t.Error("it has taken the lock back at once")
		}
	})
}

// partitionedQueue makes one scaler's requests hang while cut is set.
type partitionedQueue struct {
	*fakeQueue
	mu  sync.Mutex
	cut bool
}

func (q *partitionedQueue) isCut() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cut
}

func (q *partitionedQueue) setCut(cut bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.cut = cut
}

func (q *partitionedQueue) Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	if q.isCut() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return q.fakeQueue.Do(ctx, op)
}

func (q *partitionedQueue) Heartbeat(ctx context.Context, r *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error) {
	if q.isCut() {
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
		advance(time.Second)
		b := startCandidate(t, q, "scaler-1", "1")
		advance(5500 * time.Millisecond)
		link.setCut(true)
		stopped := time.Duration(-1)
		for began := time.Now(); time.Since(began) < 12*time.Second; {
			advance(10 * time.Millisecond)
			if a.isLeading() && b.isLeading() {
				t.Fatalf("two lead, %s after the cut", time.Since(began))
			}
			if stopped < 0 && !a.isLeading() {
				stopped = time.Since(began)
			}
		}
		if !b.isLeading() {
			t.Error("nobody took over within 12 s")
		}
		if stopped > wire.ScalerSessionTTL {
			t.Errorf("it led for %s after the cut", stopped)
		}
		link.setCut(false)
		advance(10 * time.Second)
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
		advance(time.Second)
		q.setDown(true)
		advance(4 * time.Second)
		if !a.isLeading() {
			t.Error("a short outage ended the term")
		}
		q.setDown(false)
		advance(2 * time.Second)
		q.setDown(true)
		advance(8 * time.Second)
		if a.isLeading() {
			t.Error("it leads although the lock may be lost")
		}
		q.setDown(false)
		advance(3 * time.Second)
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
		advance(time.Second)
		link.setCut(true) // like kill -9: the lock is not released
		restarted := startCandidate(t, q, "scaler-0", "2")
		advance(100 * time.Millisecond)
		if !restarted.isLeading() {
			t.Error("the new incarnation waits for the old one's session")
		}
		advance(10 * time.Second)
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
		advance(time.Second)
		a.resign <- election.ErrResign
		advance(time.Second)
		if !a.isLeading() || len(a.terms) != 2 || a.terms[1] <= a.terms[0] {
			t.Errorf("leading %v, terms %v: want a second term with a higher token", a.isLeading(), a.terms)
		}
	})
}
