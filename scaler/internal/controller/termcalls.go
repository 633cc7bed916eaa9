package controller

import (
	"context"
	"time"
)

// maxCallsPerBatch limits how many termCalls share one reconcile pass.
const maxCallsPerBatch = 256

// termCall is a function that another goroutine needs to run on the term's goroutine.
type termCall struct {
	// snapshot is applied before do runs. If it is zero, the term's current state is used.
	snapshot queueSnapshot
	do       func(*term)
	done     chan struct{}
}

// runInTerm runs do in the term's goroutine and waits for the end. The error is ErrNotLeading if this
// scaler does not lead, or ctx has ended.
func (c *Controller) runInTerm(ctx context.Context, snapshot queueSnapshot, do func(*term)) error {
	if c.Epoch() == 0 {
		return ErrNotLeading
	}
	call := termCall{snapshot: snapshot, do: do, done: make(chan struct{})}
	select {
	case c.termCalls <- call:
		<-call.done
		return nil
	case <-ctx.Done():
		return ErrNotLeading
	}
}

// runCalls runs the given calls and any that are waiting. They share one reconcile pass, because a busy
// leader pauses after each pass and could otherwise serve only ten calls a second.
func (t *term) runCalls(ctx context.Context, calls ...termCall) {
	for more := true; more && len(calls) < maxCallsPerBatch; {
		select {
		case call := <-t.termCalls:
			calls = append(calls, call)
		default:
			more = false
		}
	}
	var newest queueSnapshot
	for _, call := range calls {
		if call.snapshot.began.After(newest.began) {
			newest = call.snapshot
		}
	}
	if newest.began.After(t.queueState.readAt) {
		t.applySnapshot(newest)
	}
	if !newest.began.IsZero() {
		t.reconcile(ctx, time.Now(), false)
	}
	for _, call := range calls {
		call.do(t)
		close(call.done)
	}
}
