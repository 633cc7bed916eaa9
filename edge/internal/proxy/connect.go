package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// These errors explain why no replica received the call.
var (
	errAllRefused    = errors.New("could not connect to any replica")
	errAcceptTimeout = errors.New("no replica accepted the connection in time")
)

const (
	// minBusyDialTimeout is the shortest dial timeout for a busy replica. When the accept backlog is full,
	// the kernel drops the SYN silently and retransmits it only after a second, so the edge gives up early
	// and dials again.
	minBusyDialTimeout = 50 * time.Millisecond
	// fullTimeoutEveryNthDial allows for slow networks: one in this many dials to a busy replica gets the
	// whole upstream.DialTimeout instead of the short timeout.
	fullTimeoutEveryNthDial = 4
	// acceptDelay is how soon after a response a single-threaded server accepts its next connection.
	acceptDelay = time.Millisecond
)

// connect returns a connection to the call's replica, ready for one request and response, and fails over to
// another replica if the dial fails. Nothing has been sent yet, so the call may also wait for a replica to
// become available.
func (f *Forwarder) connect(ctx context.Context, x *exchange) (upstream.Exchange, error) {
	for {
		if err := x.lease.UsePort(x.Port); err != nil {
			return nil, err
		}
		conn, backlogFull, err := f.dialReplica(ctx, x)
		if err == nil {
			x.lease.MarkReached()
			// The argument says whether earlier dial timeouts delayed this connection.
			x.lease.MarkConnected(x.dialTimeoutCount > 0)
			if x.waitedForReplica {
				x.restartHeaderTimeout()
			}
			return conn, nil
		}
		var dialErr *upstream.DialError
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !errors.As(err, &dialErr):
			return nil, err // not a dial failure, so there is no failover
		}
		if err := x.failOver(dialErr, backlogFull); err != nil {
			return nil, err
		}
	}
}

// dialReplica makes one attempt to connect to the call's replica. backlogFull reports that the replica
// neither accepted nor refused the connection, which suggests that its TCP accept backlog is full. A dial to
// a replica that is known to be busy uses a short timeout. The dial is also abandoned when another call to
// that replica ends, because the replica can then accept again and a new dial succeeds sooner than the
// kernel's retransmission.
func (f *Forwarder) dialReplica(
	ctx context.Context, x *exchange,
) (conn upstream.Exchange, backlogFull bool, err error) {
	if !x.lease.IsDialLimited() {
		conn, err = f.open(ctx, x)
		return conn, err != nil && isDialTimeout(err), err
	}
	timeout := minBusyDialTimeout + rand.N(minBusyDialTimeout)
	if (x.dialTimeoutCount+1)%fullTimeoutEveryNthDial == 0 {
		timeout = upstream.DialTimeout
	}
	dialCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	shouldRedial := make(chan bool, 1)
	go func() {
		select {
		case <-x.lease.BacklogFreed():
			shouldRedial <- notify.Sleep(dialCtx, acceptDelay)
			cancel()
		case <-dialCtx.Done():
			shouldRedial <- false
		}
	}()
	conn, err = f.open(dialCtx, x)
	cancel()
	redial := <-shouldRedial
	return conn, err != nil && (redial || isDialTimeout(err)), err
}

// open returns an idle or a new connection to the replica of x. An upgrade always uses HTTP/1.1.
func (f *Forwarder) open(ctx context.Context, x *exchange) (upstream.Exchange, error) {
	if x.inbound == nil || upgradeProtocols(x.inbound) == "" {
		if x.inbound != nil && x.lease.SpeaksH2C() {
			return f.transport.OpenH2C(ctx, x.lease.Address, x.reusePolicy)
		}
		return f.transport.Open(ctx, x.lease.Address, x.reusePolicy)
	}
	// A dial would double this goroutine's stack to 16 KiB, and a tunnel keeps that stack until it closes.
	var conn upstream.Exchange
	var err error
	var dial sync.WaitGroup
	dial.Go(func() { conn, err = f.transport.Open(ctx, x.lease.Address, x.reusePolicy) })
	dial.Wait()
	return conn, err
}

func isDialTimeout(err error) bool {
	var dialErr *upstream.DialError
	return errors.As(err, &dialErr) && dialErr.Timeout()
}

// failOver chooses the replica for the next dial after a connection failure. It prefers another replica that
// is available now. Otherwise it redials the same replica if that one is merely busy, or waits for any
// replica. It returns an error if none is found.
func (x *exchange) failOver(cause error, backlogFull bool) error {
	x.lease.MarkDialFailed(!backlogFull)
	// A TCP connection has no header timeout that would stop it from alternating between unreachable replicas.
	if backlogFull && x.Port != nil && x.Port.TCP && time.Since(x.Start) >= x.FailoverTimeout {
		return fmt.Errorf("%w: %w", errAcceptTimeout, cause)
	}
	currentKey := x.lease.IncarnationKey()
	if !backlogFull && !slices.Contains(x.refusingReplicas, currentKey) { // a replica may refuse again after a wait
		x.refusingReplicas = append(x.refusingReplicas, currentKey)
	}
	nextLease, ok := x.TryNextLease(func(r *replica.Replica) bool {
		return r.IncarnationKey() == currentKey || slices.Contains(x.refusingReplicas, r.IncarnationKey())
	})
	if ok {
		x.lease.End()
		x.lease = nextLease
		x.dialTimeoutCount = 0
		return nil
	}
	x.waitedForReplica = true
	if x.headerTimer != nil {
		x.headerTimer.Stop() // restarted by restartHeaderTimeout
	}
	reason := errAllRefused
	if backlogFull {
		reason = errAcceptTimeout
	}
	if backlogFull && time.Since(x.Start) < x.FailoverTimeout && x.lease.TryRedial() {
		x.dialTimeoutCount++
		return nil
	}
	x.lease.End() // WaitForLease may need the concurrency slot that this lease holds
	nextLease, ok = x.WaitForLease(backlogFull)
	if !ok {
		return fmt.Errorf("%w: %w", reason, cause)
	}
	x.lease = nextLease
	x.dialTimeoutCount = 0
	return nil
}

// restartHeaderTimeout restarts the response header timeout after the call has waited for a replica.
func (x *exchange) restartHeaderTimeout() {
	x.Start = time.Now()
	if x.headerTimer != nil {
		x.headerTimer.Reset(x.HeaderTimeout)
	}
}
