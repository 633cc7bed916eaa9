package events

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// delivery is the sending of one event to one replica, including retries.
type delivery struct {
	publisher        *Publisher
	fn               *replica.Function // nil if this edge does not know the function; run is then not called
	functionName     string
	replicaName      string
	eventName        string
	retryPolicy      retryPolicy
	callSlots        chan struct{} // semaphore that limits the event's concurrent calls
	request          *wire.StoredRequest
	stripCredentials bool // omit the Authorization and Cookie headers of the caller that published the event
	isPublicEvent    bool // workers that connected without credentials may get the event
	isRetryable      bool // what runAttempt has returned for the last attempt
	hasLostReplica   bool // the replica no longer took events when an attempt was due
	result           *wire.EventResult
}

func newDelivery(
	p *Publisher, f *replica.Function, function, replicaName string, retry retryPolicy, slots chan struct{},
	request *wire.StoredRequest,
) *delivery {
	return &delivery{
		publisher:    p,
		fn:           f,
		functionName: function,
		replicaName:  replicaName,
		retryPolicy:  retry,
		callSlots:    slots,
		request:      request,
		result:       &wire.EventResult{Function: function, Replica: replicaName},
	}
}

// retryPolicy describes the attempts for one replica: a first attempt, and then one retry per element of
// delays.
type retryPolicy struct {
	attemptTimeout    time.Duration
	delays            []time.Duration
	retryableStatuses []uint32 // a timeout is treated as 504
}

func retryPolicyFromConfig(c function.RetryConfiguration) retryPolicy {
	r := retryPolicy{attemptTimeout: time.Duration(max(1, c.HttpTimeout)) * time.Second}
	for _, seconds := range c.TimeoutRetries {
		r.delays = append(r.delays, time.Duration(seconds)*time.Second)
	}
	for _, status := range c.HttpStatusRetries {
		r.retryableStatuses = append(r.retryableStatuses, uint32(status))
	}
	return r
}

// delegatedRetryPolicy returns the policy that another edge sent when it delegated deliveries to this edge. It has
// no delays, because that edge makes the retries.
func delegatedRetryPolicy(t *wire.EventTarget) retryPolicy {
	return retryPolicy{
		attemptTimeout:    max(time.Second, durationFromMs(t.GetTimeoutMs())),
		retryableStatuses: t.GetRetryStatuses(),
	}
}

func durationFromMs(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64((24*time.Hour).Milliseconds()))) * time.Millisecond
}

// run calls the replica and retries according to the policy. It continues after a helper's attempt, if d.result has
// one. Each attempt gets the full timeout, whereas SlimFaas for .NET applies one timeout to all attempts together.
func (d *delivery) run(ctx context.Context) {
	startedAt := time.Now()
	var endCharge func() // nil until the first attempt
	defer func() {
		d.result.DurationMs += uint64(time.Since(startedAt).Milliseconds())
		if endCharge != nil {
			endCharge()
		}
	}()
	for {
		if attempts := d.result.GetTries(); attempts > 0 && !notify.Sleep(ctx, d.retryPolicy.delays[attempts-1]) {
			return
		}
		select {
		case d.callSlots <- struct{}{}:
		case <-ctx.Done():
			d.result.Error = errClosed.Error()
			return
		}
		growStack()
		if endCharge == nil {
			endCharge = d.publisher.chargeIfSlow(d)
		}
		d.isRetryable = d.runAttempt(ctx)
		<-d.callSlots
		if !d.needsRetry() {
			return
		}
	}
}

// needsRetry reports whether the last attempt has failed in a way that is retried, and the policy allows another.
func (d *delivery) needsRetry() bool {
	return d.isRetryable && int(d.result.GetTries()) <= len(d.retryPolicy.delays)
}

// adoptResult records the attempt that a helper has made.
func (d *delivery) adoptResult(r *wire.EventResult) {
	d.result.Status = r.GetStatus()
	d.result.Tries = r.GetTries()
	d.result.Error = r.GetError()
	d.result.DurationMs = r.GetDurationMs()
	d.isRetryable = r.GetRetryable()
}

// growStack gives a new goroutine the 8 KiB of stack that an attempt needs. The cost of growing a stack rises with its
// frames, and is an eighth of a delivery at the depth of a socket read.
//
//go:noinline
func growStack() {
	var frame [4 << 10]byte
	runtime.KeepAlive(&frame)
}

// outgoingRequest returns the request to send to the replica.
func (d *delivery) outgoingRequest() *wire.StoredRequest {
	if !d.stripCredentials {
		return d.request
	}
	return storedrequest.WithoutCredentials(d.request)
}

// runAttempt calls the replica once and reports whether the call may be retried. As in SlimFaas for .NET, a
// timeout counts as status 504. A connection failure is always retryable.
func (d *delivery) runAttempt(ctx context.Context) (retryable bool) {
	if d.skipIfRefused() {
		return false
	}
	lease, ok := d.fn.TryLeaseForEvent(d.replicaName, function.ActivityEvent)
	if !ok {
		d.hasLostReplica = true
		d.result.Error = "the replica is no longer ready"
		return false
	}
	defer lease.End()
	ctx, cancel := context.WithTimeout(ctx, d.retryPolicy.attemptTimeout)
	defer cancel()
	d.result.Tries++
	startedAt := time.Now()
	resp, err := d.publisher.transport.SendEvent(ctx, storedrequest.TargetOf(lease), d.outgoingRequest(),
		d.workerHeaders(lease.Replica))
	// The worker connected without credentials and the event is private, so the event was not passed on.
	if lease.IsWorker() && resp.Status == storedrequest.StatusEventWithheld {
		d.result.Status = storedrequest.StatusEventWithheld
		d.result.Error = ""
		return false
	}
	// The status is 0 if there was no response.
	d.fn.Calls.Record(counters.Event, counters.StatusClassOf(resp.Status), time.Since(startedAt))
	if d.result.GetTries() == 1 && !errors.Is(ctx.Err(), context.Canceled) {
		// Outcomes feeds the health checks, so retries and canceled calls are left out.
		d.fn.Outcomes.Record(resp.Status)
	}
	if err == nil {
		lease.MarkResponded()
		d.recordResponse(&resp)
		if lease.IsWorker() && resp.Status == storedrequest.StatusEventBacklogFull {
			d.result.Error = "the worker is not responding to pings, and its event backlog is full"
		}
		return slices.Contains(d.retryPolicy.retryableStatuses, uint32(resp.Status))
	}
	return d.recordFailure(ctx, lease, err)
}

// recordFailure records why there was no response, and reports whether the call may be retried.
func (d *delivery) recordFailure(ctx context.Context, lease *replica.Lease, err error) (retryable bool) {
	d.result.Status, d.result.Error = 0, storedrequest.DescribeError(err, d.retryPolicy.attemptTimeout, "DefaultPublish")
	if notice := lease.StopNotice(ctx); notice != "" && ctx.Err() == nil {
		d.result.Error = notice
	}
	if storedrequest.IsDialError(err) {
		lease.MarkDialFailed(errors.Is(err, syscall.ECONNREFUSED))
		return true
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return slices.Contains(d.retryPolicy.retryableStatuses, 504)
	}
	return ctx.Err() == nil
}

// recordResponse records the status of the function's response, and an error unless it counts as success.
func (d *delivery) recordResponse(resp *storedrequest.Response) {
	d.result.Status, d.result.Error = uint32(resp.Status), ""
	switch {
	case d.fn.Spec().Configuration.DefaultPublish.IsSuccess(resp.Status):
	case resp.Status < 400:
		d.result.Error = function.ExplainUnsuccessfulStatus("DefaultPublish", resp.Status, resp.Redirect)
	default:
		d.result.Error = "the function responded with an error"
	}
}
