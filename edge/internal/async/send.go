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
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// tableLag is how long an attempt waits for a record that the leader may have seen before this edge.
	tableLag = 250 * time.Millisecond
	// fallbackTimeout limits an attempt whose grant names no deadline.
	fallbackTimeout = 120 * time.Second
	// maxRetryAfter is the longest pause that a function may ask for with Retry-After.
	maxRetryAfter = time.Hour
)

func limit(g *wire.Grant) time.Duration {
	if g.GetDeadlineMs() == 0 {
		return fallbackTimeout
	}
	return time.Duration(min(g.GetDeadlineMs(), uint64(24*time.Hour/time.Millisecond))) * time.Millisecond
}

// attempt sends the call to its replica, and returns what happened. With a share, the result includes the function's
// answer.
func (d *Deliverer) attempt(ctx context.Context, a *attempt, payload []byte, share *message.Share) *wire.TryResult {
	g := a.grant
	lease, ok := d.reserve(ctx, g.GetFunction(), g.GetReplica())
	if !ok {
		return released(a, "the replica takes no calls as this edge sees it")
	}
	defer lease.End()
	// Just after the watched namespaces have changed, the name may mean another workload here than in the queue.
	wanted, known := g.GetWorkload(), lease.Function.Record().GetWorkload()
	if wanted != "" && known != "" && wanted != known {
		return released(a, "the function is another workload as this edge sees it")
	}
	var request wire.StoredRequest
	if err := proto.Unmarshal(payload, &request); err != nil {
		d.opts.Log.Error("stored request cannot be read", "call", a.id.String(), "fn", g.GetFunction(), "err", err)
		return noAnswer(a, "the stored request cannot be read")
	}
	number := max(g.GetTryNumber(), 1) - 1 // functions count from 0, the queue from 1
	extra := http.Header{
		message.HeaderElementID:  {a.id.String()},
		message.HeaderLastTry:    {strconv.FormatBool(g.GetMaxTries() > 0 && g.GetTryNumber() >= g.GetMaxTries())},
		message.HeaderTryNumber:  {strconv.FormatUint(uint64(number), 10)},
		message.HeaderAcceptedAt: {strconv.FormatInt(a.id.Time().UnixMilli(), 10)},
	}
	traced, span := d.opts.Tracer.Attempt(ctx, &request, g.GetFunction(), g.GetReplica(), a.id.String(), number)
	maps.Copy(extra, traced)
	began := time.Now()
	result := d.send(ctx, a, lease, &request, extra, share)
	took := time.Since(began)
	lease.Function.Calls.Count(counters.Async, counters.ClassOf(int(result.GetStatus())), took)
	if !errors.Is(ctx.Err(), context.Canceled) { // else the call was withdrawn, or this edge stops
		lease.Function.Outcomes.NoteAttempt(int(result.GetStatus()), took)
	}
	d.opts.Recent.Add(&wire.Attempt{
		Function: g.GetFunction(), Call: slices.Clone(a.id[:]), Replica: g.GetReplica(), Number: number + 1, BeganUnixMs: began.UnixMilli(),
		TookMs: uint64(took.Milliseconds()), Status: result.GetStatus(), Error: result.GetError(), //nolint:gosec // not negative
	})
	span.End(result.GetStatus(), result.GetError())
	return result
}

// send sends the request to the replica that is reserved for it.
func (d *Deliverer) send(ctx context.Context, a *attempt, lease *replica.Lease, request *wire.StoredRequest, extra http.Header, share *message.Share) *wire.TryResult {
	g := a.grant
	body := d.body(g)
	answer, err := d.transport.SendKeeping(ctx, message.To(lease), request, body.stored(), extra, share)
	if err != nil {
		if reason, ok := d.bodyFailed(ctx, a, body); ok {
			return noAnswer(a, reason)
		}
		if message.Unreachable(err) {
			lease.Unreachable(errors.Is(err, syscall.ECONNREFUSED))
		}
		if message.Unreachable(err) && lease.Function.OfWorkers() {
			return released(a, "the worker has left its edge, or cannot be reached")
		}
		if dialing, ok := errors.AsType[*upstream.DialError](err); ok && dialing.Timeout() && !lease.Usable() {
			// A server that does one thing at a time may be too busy for its health checks, too.
			return released(a, "the replica was busy, and ceased to be ready before it took the connection")
		}
		if errors.Is(context.Cause(ctx), errStopped) {
			return noAnswer(a, errStopped.Error())
		}
		return noAnswer(a, message.Explain(err, limit(g), "DefaultAsync"))
	}
	lease.Answered()
	result := resultOf(a, wire.TryOutcome_TRY_OUTCOME_ANSWERED, "")
	result.Status = uint32(answer.Status)
	if answer.Status < 400 && !lease.Function.Spec().Configuration.DefaultAsync.Done(answer.Status) {
		result.Error = function.Undone("DefaultAsync", answer.Status, answer.Redirect)
	}
	result.RetryAfterMs = uint64(retryAfter(answer.RetryAfter, time.Now()) / time.Millisecond)
	if answer.Stored != nil {
		if result.Answer, err = proto.Marshal(answer.Stored); err != nil { // a header is not UTF-8: the answer is kept without headers
			result.Answer, _ = proto.Marshal(&wire.StoredAnswer{Status: result.GetStatus(), Omitted: "its headers are no text"})
		}
	}
	return result
}

// reserve counts the attempt on its replica. If this edge does not know the replica as ready yet, it waits for a moment. It
// does not wait for a replica that is going.
func (d *Deliverer) reserve(ctx context.Context, function, name string) (*replica.Lease, bool) {
	changed, stop := d.listen(function)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, tableLag)
	defer cancel()
	for {
		if f, ok := d.opts.Replicas.Get(function); ok {
			if lease, ok := f.Reserve(name, load.Delivery); ok {
				return lease, true
			}
			if leaving(f, name) {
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

func leaving(f *replica.Function, name string) bool {
	for _, r := range f.Replicas() {
		if r.Name == name {
			return r.State == wire.ReplicaState_REPLICA_STATE_DRAINING || r.State == wire.ReplicaState_REPLICA_STATE_GONE
		}
	}
	return false
}

// Changed says that a function's record was applied, so that attempts that wait for it look again. It never blocks.
func (d *Deliverer) Changed(function string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.listeners[function] {
		c.Send()
	}
}

func (d *Deliverer) listen(function string) (changed <-chan struct{}, stop func()) {
	c := notify.New()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.listeners[function] == nil {
		d.listeners[function] = map[notify.Signal]struct{}{}
	}
	d.listeners[function][c] = struct{}{}
	return c, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.listeners[function], c)
		if len(d.listeners[function]) == 0 {
			delete(d.listeners, function)
		}
	}
}

func resultOf(a *attempt, outcome wire.TryOutcome, reason string) *wire.TryResult {
	return &wire.TryResult{Id: a.id[:], Fence: a.fence, Outcome: outcome, Error: reason}
}

// released is the result of an attempt of which nothing was sent. The attempt does not count.
func released(a *attempt, reason string) *wire.TryResult {
	return resultOf(a, wire.TryOutcome_TRY_OUTCOME_RELEASED, reason)
}

// noAnswer is the result of an attempt that ended without an answer. The attempt counts.
func noAnswer(a *attempt, reason string) *wire.TryResult {
	return resultOf(a, wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, reason)
}

// retryAfter reads the header, which has seconds or a date. Anything else counts as 0.
func retryAfter(value string, now time.Time) time.Duration {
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
