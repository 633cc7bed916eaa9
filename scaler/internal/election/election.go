// Package election elects the leading scaler. Each scaler keeps a session in the queue alive with heartbeats,
// and the one whose session holds the lock leads.
package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// retryInterval is how often to try for the lock while another scaler holds it.
	retryInterval = 500 * time.Millisecond
	// retryIntervalWithNotices replaces retryInterval while the queue's notices of a released lock are being
	// delivered. The next heartbeat makes up for a lost notice.
	retryIntervalWithNotices = 10 * time.Second
	// heartbeatTimeout bounds one heartbeat, so that four fit in a session's TTL.
	heartbeatTimeout = 2 * time.Second
	// safetyMargin is how much earlier a term ends locally than its session could expire in the queue.
	safetyMargin = 1500 * time.Millisecond
	// closeTimeout bounds releasing the lock and closing the session.
	closeTimeout = 2 * time.Second
)

// Queue is what the election needs of the queue.
type Queue interface {
	// Do carries out one operation; an error means that its outcome is not known, or that nothing happened.
	Do(ctx context.Context, op *wire.Op) (*wire.OpResult, error)
	// Heartbeat keeps the session alive.
	Heartbeat(ctx context.Context, request *wire.HeartbeatRequest) (*wire.HeartbeatResponse, error)
}

// Options configures an Elector. All fields are required except LockMayBeFree, NoticesAvailable and
// MayHaveQueuedCalls.
type Options struct {
	Queue       Queue
	Name        string // of this scaler
	Incarnation string // of this process
	Address     string // of its API; informational only
	Log         *slog.Logger
	// LockMayBeFree is signalled when the lock may have become free. If it is nil, the elector only polls.
	LockMayBeFree <-chan struct{}
	// NoticesAvailable reports whether signals on LockMayBeFree are currently being delivered. Nil means
	// never.
	NoticesAvailable func() bool
	// MayHaveQueuedCalls is signalled after each heartbeat, unless the queue reports that no function has calls.
	MayHaveQueuedCalls notify.Signal
}

// Term is one period of leadership.
type Term struct {
	Session      uint64
	FencingToken uint64 // increases with each term
	holdsLock    func() bool
}

// HoldsLock reports whether the lock is certainly still held. Check it before every side effect.
func (t Term) HoldsLock() bool { return t.holdsLock() }

// NewTerm makes a term for tests and for a scaler that needs no election.
func NewTerm(session, token uint64, valid func() bool) Term {
	return Term{Session: session, FencingToken: token, holdsLock: valid}
}

// Elector takes part in elections.
type Elector struct {
	Options
	heartbeatFoundLockFree notify.Signal
	mu                     sync.Mutex
	session                uint64    // 0 if there is none
	confirmedAt            time.Time // send time of the last acknowledged heartbeat
}

// New makes an elector.
func New(options Options) *Elector {
	return &Elector{Options: options, heartbeatFoundLockFree: notify.NewSignal()}
}

// Run takes part in elections until ctx is done, and calls lead for each term. The term's context is
// cancelled when the lock may be lost, and lead must have stopped all side effects when it returns. On
// shutdown Run releases the lock and closes the session.
func (e *Elector) Run(ctx context.Context, lead func(ctx context.Context, term Term) error) error {
	for ctx.Err() == nil {
		session, err := e.openSession(ctx)
		if err != nil {
			e.Log.Warn("cannot open a queue session yet", "err", err)
			e.waitForRetry(ctx, retryInterval, nil)
			continue
		}
		if err := e.runSession(ctx, session, lead); err != nil && ctx.Err() == nil {
			e.Log.Warn("queue session ended", "err", err)
			e.waitForRetry(ctx, retryInterval, nil)
		}
	}
	return ctx.Err()
}

func (e *Elector) openSession(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*heartbeatTimeout)
	defer cancel()
	sentAt := time.Now()
	result, err := e.Queue.Do(ctx, &wire.Op{Op: &wire.Op_OpenSession{OpenSession: &wire.OpenSession{
		Name:        e.Name,
		Incarnation: e.Incarnation,
		Kind:        wire.SessionKind_SESSION_KIND_SCALER,
		Address:     e.Address,
	}}})
	if err != nil {
		return 0, fmt.Errorf("open a session: %w", err)
	}
	if result.GetCode() != wire.Code_CODE_OK {
		return 0, fmt.Errorf("open a session: %w: %s %s", errRefused, result.GetCode(), result.GetDetail())
	}
	e.confirmSession(result.GetIndex(), sentAt)
	return result.GetIndex(), nil
}

var (
	errRefused      = errors.New("the queue refused")
	errSessionEnded = errors.New("session ended by the queue")
)

// runSession sends heartbeats, competes for the lock and runs terms until the session ends.
func (e *Elector) runSession(ctx context.Context, session uint64, lead func(context.Context, Term) error) error {
	sessionCtx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { cancel(e.sendHeartbeats(sessionCtx, session)) })
	defer wg.Wait()
	defer e.closeSession(ctx, session)
	defer cancel(nil)

	for {
		token, held, err := e.acquireLock(sessionCtx, session)
		if err != nil {
			if sessionCtx.Err() != nil {
				return context.Cause(sessionCtx)
			}
			e.Log.Debug("lock request failed", "err", err)
		}
		switch {
		case held && e.isSessionValid(session):
			e.runTerm(sessionCtx, session, token, lead)
			notify.Sleep(sessionCtx, retryInterval) // let the other scalers react to the release first
		case !held && err == nil && e.NoticesAvailable != nil && e.NoticesAvailable():
			e.waitForRetry(sessionCtx, time.Until(notify.AlignedDeadline(retryIntervalWithNotices)), e.heartbeatFoundLockFree)
		default:
			e.waitForRetry(sessionCtx, retryInterval, nil)
		}
		if sessionCtx.Err() != nil {
			return context.Cause(sessionCtx)
		}
	}
}

// runTerm calls lead with a context that is cancelled before the session can expire.
func (e *Elector) runTerm(ctx context.Context, session, token uint64, lead func(context.Context, Term) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var expiry *time.Timer
	var mu sync.Mutex // the timer may fire before expiry is assigned
	mu.Lock()
	expiry = time.AfterFunc(time.Until(e.leaseDeadline()), func() {
		mu.Lock()
		defer mu.Unlock()
		if remaining := time.Until(e.leaseDeadline()); remaining > 0 {
			expiry.Reset(remaining)
			return
		}
		cancel(errors.New("heartbeats unacknowledged for too long: the lock may be lost"))
	})
	mu.Unlock()
	defer expiry.Stop()
	e.Log.Info("leading", "token", token, "session", session)
	err := lead(ctx, Term{
		Session:      session,
		FencingToken: token,
		holdsLock: func() bool {
			return ctx.Err() == nil && e.isSessionValid(session)
		},
	})
	e.Log.Info("no longer leading", "token", token, "reason", termEndReason(ctx, err))
	if ctx.Err() == nil {
		e.releaseLock(ctx, session)
	}
}

func termEndReason(ctx context.Context, err error) error {
	if c := context.Cause(ctx); c != nil {
		return c
	}
	return err
}

// acquireLock asks for the lock once.
func (e *Elector) acquireLock(ctx context.Context, session uint64) (token uint64, held bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*heartbeatTimeout)
	defer cancel()
	result, err := e.Queue.Do(ctx, &wire.Op{
		Op: &wire.Op_AcquireLock{AcquireLock: &wire.AcquireLock{Lock: wire.ScalerLock, Session: session}},
	})
	if err != nil {
		return 0, false, fmt.Errorf("acquire lock: %w", err)
	}
	switch result.GetCode() {
	case wire.Code_CODE_OK:
		return result.GetIndex(), true, nil
	case wire.Code_CODE_CONFLICT:
		return 0, false, nil
	}
	return 0, false, fmt.Errorf("acquire lock: %w: %s %s", errRefused, result.GetCode(), result.GetDetail())
}

// sendHeartbeats sends heartbeats until the queue ends the session or ctx ends.
func (e *Elector) sendHeartbeats(ctx context.Context, session uint64) error {
	ticker := notify.NewTicker(wire.HeartbeatInterval)
	defer ticker.Stop()
	for {
		sentAt := time.Now()
		requestCtx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
		response, err := e.Queue.Heartbeat(requestCtx, &wire.HeartbeatRequest{Session: session, Incarnation: e.Incarnation})
		cancel()
		if !response.GetLockTaken() {
			e.heartbeatFoundLockFree.Send()
		}
		if !response.GetNoDemand() {
			e.MayHaveQueuedCalls.Send()
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			e.Log.Debug("heartbeat failed", "err", err)
		case response.GetCode() == wire.Code_CODE_OK:
			e.confirmSession(session, sentAt)
		default:
			e.confirmSession(0, time.Time{})
			return fmt.Errorf("heartbeat: %w: %s", errSessionEnded, response.GetCode())
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

func (e *Elector) confirmSession(session uint64, sentAt time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if session != e.session || sentAt.After(e.confirmedAt) {
		e.session = session
		e.confirmedAt = sentAt
	}
}

// leaseDeadline returns when the term must end. It is measured from when the last heartbeat was sent, so it
// is earlier than the session's expiry in the queue.
func (e *Elector) leaseDeadline() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.confirmedAt.Add(wire.ScalerSessionTTL - safetyMargin)
}

func (e *Elector) isSessionValid(session uint64) bool {
	deadline := e.leaseDeadline()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.session == session && time.Now().Before(deadline)
}

// closeSession releases the lock and the session on shutdown, so that another scaler can lead at once.
func (e *Elector) closeSession(ctx context.Context, session uint64) {
	if ctx.Err() == nil {
		return // not a shutdown: the session has already ended
	}
	closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	e.releaseLock(closeCtx, session)
	_, err := e.Queue.Do(closeCtx, &wire.Op{
		Op: &wire.Op_CloseSession{CloseSession: &wire.CloseSession{Session: session, Incarnation: e.Incarnation}},
	})
	if err != nil {
		e.Log.Warn("cannot close the session; it will expire", "err", err)
	}
}

func (e *Elector) releaseLock(ctx context.Context, session uint64) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_, err := e.Queue.Do(ctx, &wire.Op{
		Op: &wire.Op_ReleaseLock{ReleaseLock: &wire.ReleaseLock{Lock: wire.ScalerLock, Session: session}},
	})
	if err != nil {
		e.Log.Warn("cannot release the lock; it will expire with the session", "err", err)
	}
}

// waitForRetry waits for delay, or for a signal on LockMayBeFree or on extraSignal, which may be nil.
func (e *Elector) waitForRetry(ctx context.Context, delay time.Duration, extraSignal <-chan struct{}) {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-e.LockMayBeFree:
	case <-extraSignal:
	}
}
