package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// These errors say why no replica got the call.
var (
	errAllRefused = errors.New("no replica could be connected to")
	errBusy       = errors.New("no replica took the connection in time")
)

const (
	// squeeze is the least time the kernel of a busy replica gets to answer a connection request.
	// When the accept queue is full, the request is dropped silently and retransmitted only after a
	// second. So the edge gives up and dials again.
	squeeze = 50 * time.Millisecond
	// patientSqueeze allows for slow networks: every patientSqueeze-th dial gets
	// upstream.DialTimeout.
	patientSqueeze = 4
	// acceptsWithin is how soon after an answer a single-threaded server accepts the next
	// connection.
	acceptsWithin = time.Millisecond
)

// connect opens an exchange with the call's replica or, if connecting fails, with another replica.
// Nothing was sent yet, so the call may wait for a place.
func (f *Forwarder) connect(ctx context.Context, x *exchange) (upstream.Exchange, error) {
	for {
		conn, full, err := f.open(ctx, x)
		if err == nil {
			x.lease.MarkReached()
			x.lease.Connected(x.missed > 0)
			if x.late {
				x.awaitAnew()
			}
			return conn, nil
		}
		var dialing *upstream.DialError
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !errors.As(err, &dialing):
			return nil, err // the carrier's error is the call's error
		}
		if err := x.another(dialing, full); err != nil {
			return nil, err
		}
	}
}

// open opens an exchange with the call's replica. full is true if the replica neither accepted nor
// refused the connection.
func (f *Forwarder) open(ctx context.Context, x *exchange) (conn upstream.Exchange, full bool, err error) {
	if !x.lease.Squeezes() {
		conn, err = f.by.Open(ctx, x.lease.Address, x.want)
		return conn, err != nil && timedOut(err), err // the carrier's error is the call's error
	}
	within := squeeze + rand.N(squeeze)
	if (x.missed+1)%patientSqueeze == 0 {
		within = upstream.DialTimeout
	}
	trying, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	freed := make(chan bool, 1)
	go func() {
		select {
		case <-x.lease.Free():
			freed <- notify.Pause(trying, acceptsWithin)
			cancel()
		case <-trying.Done():
			freed <- false
		}
	}()
	conn, err = f.by.Open(trying, x.lease.Address, x.want)
	cancel()
	again := <-freed
	return conn, err != nil && (again || timedOut(err)), err // as above
}

func timedOut(err error) bool {
	var dialing *upstream.DialError
	return errors.As(err, &dialing) && dialing.Timeout()
}

// another finds a replica after a failed connection. A replica that may be called at once comes
// first. Otherwise the call waits until the same replica, or any other, accepts the connection. The
// error says why no replica was found.
func (x *exchange) another(failed error, full bool) error {
	x.lease.Unreachable(!full)
	mine := x.lease.Life()
	if !full && !slices.Contains(x.refused, mine) { // a replica may refuse again after a wait
		x.refused = append(x.refused, mine)
	}
	next, ok := x.Next(func(r *replica.Replica) bool {
		return r.Life() == mine || slices.Contains(x.refused, r.Life())
	})
	if ok {
		x.lease.End()
		x.lease, x.missed = next, 0
		return nil
	}
	x.late = true
	if x.timer != nil {
		x.timer.Stop() // the wait for the answer begins anew: see awaitAnew
	}
	reason := errAllRefused
	if full {
		reason = errBusy
	}
	if full && time.Since(x.Began) < x.Patience && x.lease.Stay() {
		x.missed++
		return nil
	}
	x.lease.End() // the call may be about to wait for this very place
	if next, ok = x.Wait(); !ok {
		return fmt.Errorf("%w: %w", reason, failed)
	}
	x.lease, x.missed = next, 0
	return nil
}

// awaitAnew restarts the timeout for the answer after the call has waited for a place.
func (x *exchange) awaitAnew() {
	x.Began = time.Now()
	if x.timer != nil {
		x.timer.Reset(x.HeaderTimeout)
	}
}
