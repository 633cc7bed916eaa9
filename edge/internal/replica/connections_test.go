package replica_test

import (
	"context"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestClosureEndsOnlyTheConnectionsThatItCovers(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
	seq := uint64(1)
	apply := func(state wire.ReplicaState, closure wire.Closure) {
		r := newReplica(1, state)
		r.Closure = closure
		seq++
		s.Apply(newRecord(1, seq, r, newReplica(2, ready)), defaultSpec())
	}
	lease := func(name string) *replica.Lease {
		l, ok := f.TryLeaseNamedReplica(name, load.Sync)
		if !ok {
			t.Fatal("no replica")
		}
		return l
	}
	expectClosed := func(what string, ctx context.Context, want bool) {
		t.Helper()
		if isClosed := ctx.Err() != nil; isClosed != want {
			t.Errorf("%s is closed: %t, want %t", what, isClosed, want)
		}
	}
	upgraded, untrack := lease("fn-fib-1").TrackConnection(t.Context(), replica.Upgraded)
	tcp, _ := lease("fn-fib-1").TrackConnection(t.Context(), replica.TCP)
	other, _ := lease("fn-fib-2").TrackConnection(t.Context(), replica.Upgraded)
	inHandshake := lease("fn-fib-1")

	apply(draining, wire.Closure_CLOSURE_UNSPECIFIED)
	expectClosed("a WebSocket at the start of a drain", upgraded, false)
	apply(draining, wire.Closure_CLOSURE_UPGRADED)
	expectClosed("a WebSocket", upgraded, true)
	expectClosed("a TCP connection", tcp, false)
	if got := f.DrainingReplicas()[0].GetConnections(); got != 2 {
		t.Errorf("%d connections are reported before one has finished closing, want 2", got)
	}
	untrack()
	if got := f.DrainingReplicas()[0].GetConnections(); got != 1 {
		t.Errorf("%d connections are reported, want 1", got)
	}
	late, _ := inHandshake.TrackConnection(t.Context(), replica.Upgraded)
	expectClosed("a WebSocket whose handshake ended late", late, true)
	apply(draining, wire.Closure_CLOSURE_ALL)
	expectClosed("a TCP connection", tcp, true)
	expectClosed("a WebSocket to another replica", other, false)

	apply(ready, wire.Closure_CLOSURE_UNSPECIFIED)
	renewed, _ := lease("fn-fib-1").TrackConnection(t.Context(), replica.Upgraded)
	expectClosed("a WebSocket after the drain was cancelled", renewed, false)
}
