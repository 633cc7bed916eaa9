package async

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxTableLag is how long an attempt waits for a function record that the leader may have seen before
	// this edge.
	maxTableLag = 250 * time.Millisecond
	// fallbackTimeout limits an attempt whose grant has no deadline.
	fallbackTimeout = 120 * time.Second
	// maxRetryAfter is the longest delay that a function may request with Retry-After.
	maxRetryAfter = time.Hour
)

func attemptTimeout(g *wire.Grant) time.Duration {
	if g.GetDeadlineMs() == 0 {
		return fallbackTimeout
	}
	return time.Duration(min(g.GetDeadlineMs(), uint64(24*time.Hour/time.Millisecond))) * time.Millisecond
}

// runAttempt sends the call to its replica and returns the result. If memory is not nil, the result includes
// the function's response, which is charged to memory.
func (d *Deliverer) runAttempt(
	ctx context.Context, a *attempt, payload []byte, memory *message.Reservation,
) *wire.TryResult {
	g := a.grant
	lease, ok := d.reserveReplica(ctx, g.GetFunction(), g.GetReplica())
	if !ok {
		return releasedResult(a, "the replica takes no calls as this edge sees it")
	}
	defer lease.End()
	// Just after the watched namespaces have changed, the name may refer to a different workload here than in
	// the queue.
	wanted, known := g.GetWorkload(), lease.Function.Record().GetWorkload()
	if wanted != "" && known != "" && wanted != known {
		return releasedResult(a, "the function is another workload as this edge sees it")
	}
	var request wire.StoredRequest
	if err := proto.Unmarshal(payload, &request); err != nil {
		d.opts.Log.Error("stored request cannot be read", "call", a.id.String(), "fn", g.GetFunction(), "err", err)
		return noResponseResult(a, "the stored request cannot be read")
	}
	number := max(g.GetTryNumber(), 1) - 1 // functions count from 0, the queue from 1
	extra := http.Header{
		message.HeaderElementID:  {a.id.String()},
		message.HeaderLastTry:    {strconv.FormatBool(g.GetMaxTries() > 0 && g.GetTryNumber() >= g.GetMaxTries())},
		message.HeaderTryNumber:  {strconv.FormatUint(uint64(number), 10)},
		message.HeaderAcceptedAt: {strconv.FormatInt(a.id.Time().UnixMilli(), 10)},
	}
	traced, span := d.opts.Tracer.StartAttempt(ctx, &request, g.GetFunction(), g.GetReplica(), a.id.String(), number)
	maps.Copy(extra, traced)
	began := time.Now()
	result := d.sendRequest(ctx, a, lease, &request, extra, memory)
	took := time.Since(began)
	lease.Function.Calls.Count(counters.Async, counters.ClassOf(int(result.GetStatus())), took)
	if !errors.Is(ctx.Err(), context.Canceled) { // canceled means withdrawn or shutting down
		lease.Function.Outcomes.RecordAttempt(int(result.GetStatus()), took)
	}
	d.opts.Recent.Add(&wire.Attempt{
		Function: g.GetFunction(), Call: slices.Clone(a.id[:]), Replica: g.GetReplica(), Number: number + 1,
		BeganUnixMs: began.UnixMilli(),
		//nolint:gosec // not negative
		TookMs: uint64(took.Milliseconds()), Status: result.GetStatus(), Error: result.GetError(),
	})
	span.End(result.GetStatus(), result.GetError())
	return result
}

// sendRequest sends the request to the leased replica and converts the outcome to a result.
func (d *Deliverer) sendRequest(
	ctx context.Context, a *attempt, lease *replica.Lease, request *wire.StoredRequest, extra http.Header,
	memory *message.Reservation,
) *wire.TryResult {
	g := a.grant
	body := d.newStoredBody(g)
	resp, err := d.transport.SendCall(ctx, message.TargetOf(lease), request, body.upstreamBody(), extra, memory)
	if err != nil {
		if reason, ok := d.explainBodyFailure(ctx, a, body); ok {
			return noResponseResult(a, reason)
		}
		if message.IsDialError(err) {
			lease.MarkDialFailed(errors.Is(err, syscall.ECONNREFUSED))
		}
		if message.IsDialError(err) && lease.Function.HasWorkers() {
			return releasedResult(a, "the worker has left its edge, or cannot be reached")
		}
		if dialErr, ok := errors.AsType[*upstream.DialError](err); ok && dialErr.Timeout() && !lease.Usable() {
			// A single-threaded server may be too busy to answer its health checks as well.
			return releasedResult(a, "the replica was busy, and ceased to be ready before it took the connection")
		}
		if errors.Is(context.Cause(ctx), errStopped) {
			return noResponseResult(a, errStopped.Error())
		}
		return noResponseResult(a, message.DescribeError(err, attemptTimeout(g), "DefaultAsync"))
	}
	lease.MarkResponded()
	result := newResult(a, wire.TryOutcome_TRY_OUTCOME_ANSWERED, "")
	result.Status = uint32(resp.Status)
	if resp.Status < 400 && !lease.Function.Spec().Configuration.DefaultAsync.IsSuccess(resp.Status) {
		result.Error = function.ExplainUnsuccessfulStatus("DefaultAsync", resp.Status, resp.Redirect)
	}
	result.RetryAfterMs = uint64(parseRetryAfter(resp.RetryAfter, time.Now()) / time.Millisecond)
	if resp.Stored != nil {
		result.Answer, err = proto.Marshal(resp.Stored)
		if err != nil { // a header is not valid UTF-8, so keep only the status
			result.Answer, _ = proto.Marshal(&wire.StoredAnswer{Status: result.GetStatus(), Omitted: "its headers are no text"})
		}
	}
	return result
}

// reserveReplica leases the named replica for an attempt. If this edge does not see the replica as ready yet,
// it waits up to maxTableLag, unless the replica is draining or gone.
func (d *Deliverer) reserveReplica(ctx context.Context, function, name string) (*replica.Lease, bool) {
	changed, stop := d.watchFunction(function)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, maxTableLag)
	defer cancel()
	for {
		if f, ok := d.opts.Replicas.Get(function); ok {
			if lease, ok := f.Reserve(name, load.Delivery); ok {
				return lease, true
			}
			if isDrainingOrGone(f, name) {
				return nil, false
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, false
		}
	}
}

func isDrainingOrGone(f *replica.Function, name string) bool {
	for _, r := range f.Replicas() {
		if r.Name == name {
			return r.State == wire.ReplicaState_REPLICA_STATE_DRAINING || r.State == wire.ReplicaState_REPLICA_STATE_GONE
		}
	}
	return false
}

// OnFunctionChanged wakes the attempts that wait for a new record of the function. It never blocks.
func (d *Deliverer) OnFunctionChanged(function string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.recordWatchers[function] {
		c.Send()
	}
}

func (d *Deliverer) watchFunction(function string) (changed <-chan struct{}, stop func()) {
	c := notify.New()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.recordWatchers[function] == nil {
		d.recordWatchers[function] = map[notify.Signal]struct{}{}
	}
	d.recordWatchers[function][c] = struct{}{}
	return c, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.recordWatchers[function], c)
		if len(d.recordWatchers[function]) == 0 {
			delete(d.recordWatchers, function)
		}
	}
}

func newResult(a *attempt, outcome wire.TryOutcome, reason string) *wire.TryResult {
	return &wire.TryResult{Id: a.id[:], Fence: a.fence, Outcome: outcome, Error: reason}
}

// releasedResult returns the result of an attempt for which nothing was sent. It does not count against the
// call's maximum number of attempts.
func releasedResult(a *attempt, reason string) *wire.TryResult {
	return newResult(a, wire.TryOutcome_TRY_OUTCOME_RELEASED, reason)
}

// noResponseResult returns the result of an attempt that got no response. It counts as a failed attempt.
func noResponseResult(a *attempt, reason string) *wire.TryResult {
	return newResult(a, wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, reason)
}

// parseRetryAfter parses a Retry-After header, which holds seconds or a date. It returns 0 for anything else.
func parseRetryAfter(value string, now time.Time) time.Duration {
	value = strings.TrimSpace(value)
	if value == "" {
		return 0
	}
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(now), 0), maxRetryAfter)
	}
	return 0
}
