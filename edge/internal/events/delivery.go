package events

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// delivery is one event on its way to one replica.
type delivery struct {
	publisher *Publisher
	f         *replica.Function // nil: this edge does not know it, and run is not called
	function  string
	replica   string
	event     string
	retry     retry
	open      chan struct{} // one place per open call
	request   *wire.StoredRequest
	anonymous bool // the publisher's credentials are not for this function
	public    bool // external workers may get the event
	result    *wire.EventResult
}

func newDelivery(p *Publisher, f *replica.Function, function, name string, retry retry, open chan struct{}, request *wire.StoredRequest) *delivery {
	return &delivery{
		publisher: p, f: f, function: function, replica: name, retry: retry, open: open, request: request,
		result: &wire.EventResult{Function: function, Replica: name},
	}
}

// retry is how one replica is called: once and once more after each of delays, with timeout for each.
type retry struct {
	timeout  time.Duration
	delays   []time.Duration
	statuses []uint32 // answers that are worth another attempt; 504 stands for a timeout too
}

func retryFrom(c function.RetryConfiguration) retry {
	r := retry{timeout: time.Duration(max(1, c.HttpTimeout)) * time.Second}
	for _, seconds := range c.TimeoutRetries {
		r.delays = append(r.delays, time.Duration(seconds)*time.Second)
	}
	for _, status := range c.HttpStatusRetries {
		r.statuses = append(r.statuses, uint32(status))
	}
	return r
}

// retryOf reads what another edge says.
func retryOf(t *wire.EventTarget) retry {
	r := retry{timeout: max(time.Second, milliseconds(t.GetTimeoutMs())), statuses: t.GetRetryStatuses()}
	for _, ms := range t.GetRetryDelaysMs() {
		r.delays = append(r.delays, milliseconds(ms))
	}
	return r
}

func milliseconds(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64((24*time.Hour).Milliseconds()))) * time.Millisecond //nolint:gosec // bounded
}

// run calls the replica, and again as retry says. Each attempt has the whole timeout; the original has one for all attempts together.
func (d *delivery) run(ctx context.Context) {
	began := time.Now()
	defer func() { d.result.DurationMs = uint64(time.Since(began).Milliseconds()) }()
	for i := 0; ; i++ {
		select {
		case d.open <- struct{}{}:
		case <-ctx.Done():
			d.result.Error = errClosed.Error()
			return
		}
		again := d.attempt(ctx)
		<-d.open
		if !again || i >= len(d.retry.delays) {
			return
		}
		if !notify.Pause(ctx, d.retry.delays[i]) {
			return
		}
	}
}

// sent is the request as the replica gets it.
func (d *delivery) sent() *wire.StoredRequest {
	if !d.anonymous {
		return d.request
	}
	return message.WithoutCredentials(d.request)
}

// attempt calls the replica once and says whether that may be repeated. As the original, a timeout counts as 504; a connection
// that failed may always be repeated.
func (d *delivery) attempt(ctx context.Context) (again bool) {
	lease, ok := d.f.ReserveForEvent(d.replica)
	if !ok {
		d.result.Error = "the replica is not ready any more"
		return false
	}
	defer lease.End()
	ctx, cancel := context.WithTimeout(ctx, d.retry.timeout)
	defer cancel()
	d.result.Tries++
	began := time.Now()
	answer, err := d.publisher.transport.Send(ctx, message.To(lease), d.sent(), d.mark(lease.Replica))
	if lease.IsWorker() && answer.Status == message.StatusEventWithheld {
		d.result.Status, d.result.Error = message.StatusEventWithheld, ""
		return false
	}
	d.f.Calls.Count(counters.Event, counters.ClassOf(answer.Status), time.Since(began)) // without an answer there is no status
	if !errors.Is(ctx.Err(), context.Canceled) {
		d.f.Outcomes.Note(answer.Status)
	}
	if err == nil {
		lease.Answered()
		d.answered(&answer)
		if lease.IsWorker() && answer.Status == message.StatusEventBacklogFull {
			d.result.Error = "the worker answers no ping, and its backlog of events is full"
		}
		return slices.Contains(d.retry.statuses, uint32(answer.Status))
	}
	return d.failed(ctx, lease, err)
}

// failed says in the result why there is no answer, and whether the call may be repeated.
func (d *delivery) failed(ctx context.Context, lease *replica.Lease, err error) (again bool) {
	d.result.Status, d.result.Error = 0, message.Explain(err, d.retry.timeout, "DefaultPublish")
	if message.Unreachable(err) {
		lease.Unreachable(errors.Is(err, syscall.ECONNREFUSED))
		return true
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return slices.Contains(d.retry.statuses, 504)
	}
	return ctx.Err() == nil
}

// answered says in the result what the function's answer means.
func (d *delivery) answered(answer *message.Answer) {
	d.result.Status, d.result.Error = uint32(answer.Status), ""
	switch {
	case d.f.Spec().Configuration.DefaultPublish.Done(answer.Status):
	case answer.Status < 400:
		d.result.Error = function.Undone("DefaultPublish", answer.Status, answer.Redirect)
	default:
		d.result.Error = "the function answered an error"
	}
}
