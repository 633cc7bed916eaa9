package async

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerDeliveryMode tells a replica that the others get the message too.
const headerDeliveryMode = "SlimFaas-Stream-Delivery-Mode"

// maxBroadcastBodyReads limits how many copies of a large body one broadcast reads from the queue at once.
const maxBroadcastBodyReads = 16

// replicaResult is what one replica has made of a broadcast.
type replicaResult struct {
	*wire.TryResult
	replica string
	hasLeft bool // see replica.Lease.HasLeft
}

// broadcast sends a stream message to every replica that an event would reach, and waits for all of them. granted is
// the lease of the replica that the queue has chosen, so there is at least one. It returns the result that decides the
// attempt.
func (d *Deliverer) broadcast(
	ctx context.Context, a *attempt, granted *replica.Lease, request *wire.StoredRequest, extraHeaders http.Header,
) replicaResult {
	f, mode := granted.Function, function.DeliveryMode(request.GetPublisher().GetDeliveryMode())
	request.NoCallback = true
	extraHeaders[headerDeliveryMode] = []string{string(mode)}
	leases := []*replica.Lease{granted}
	for _, r := range f.EventTargets() {
		if r.Name == granted.Name {
			continue
		}
		if lease, ok := f.TryLeaseForEvent(r.Name, function.ActivityAsyncCall); ok {
			leases = append(leases, lease)
		}
	}
	if mode == function.BroadcastAll {
		d.sendToUnready(a, leases, request, extraHeaders)
	}
	concurrency := len(leases)
	if a.grant.GetBodySize() > 0 {
		concurrency = maxBroadcastBodyReads
	}
	slots := make(chan struct{}, concurrency)
	results := make([]replicaResult, len(leases))
	var requests sync.WaitGroup
	for i, lease := range leases {
		slots <- struct{}{}
		requests.Go(func() {
			result := d.sendRequest(ctx, a, lease, request, a.headersFor(lease, extraHeaders), nil)
			results[i] = replicaResult{TryResult: result, replica: lease.Name, hasLeft: lease.HasLeft()}
			if lease != granted {
				lease.End()
			}
			<-slots
		})
	}
	requests.Wait()
	// No retry could help a replica that has left, but the message must reach one.
	if slices.ContainsFunc(results, func(r replicaResult) bool { return !r.hasLeft }) {
		results = slices.DeleteFunc(results, func(r replicaResult) bool {
			return r.hasLeft && r.verdict(f.Spec()) != verdictSucceeded
		})
	}
	return decideBroadcast(mode, f.Spec(), results)
}

// sendToUnready begins to send a broadcast to the unready replicas that are not among its recipients. These sends may
// outlast the attempt, and have no part in its result. That rules out a message that must keep its order, and a body
// that only a running attempt can read from the queue.
func (d *Deliverer) sendToUnready(
	a *attempt, recipients []*replica.Lease, request *wire.StoredRequest, extraHeaders http.Header,
) {
	if a.grant.GetBodySize() > 0 || storedrequest.HasOrderingKey(request) {
		return
	}
	f := recipients[0].Function
	for _, r := range f.Replicas() {
		if r.Usable() || slices.ContainsFunc(recipients, func(l *replica.Lease) bool { return l.Name == r.Name }) {
			continue
		}
		lease, ok := f.TryLeaseUnready(r, a.id)
		if !ok {
			continue
		}
		d.attemptGoroutines.Go(func() {
			defer lease.End()
			ctx, cancel := context.WithDeadline(d.attemptCtx, a.deadline)
			defer cancel()
			// Unlike sendRequest, this does not hold a failure against the replica when it is ready again.
			_, err := d.transport.SendCall(ctx, storedrequest.TargetOf(lease), request, nil,
				a.headersFor(lease, extraHeaders), nil)
			if err != nil {
				d.opts.Log.Debug("broadcast not delivered to an unready replica",
					"call", a.id.String(), "fn", f.Name(), "replica", lease.Name, "err", err)
			}
		})
	}
}

// headersFor returns a broadcast's header fields for one replica. With the call's own ID, one replica's callback would
// end the attempt for all, and a function that records its IDs in a shared database would process the message once.
func (a *attempt) headersFor(recipient *replica.Lease, extraHeaders http.Header) http.Header {
	headers := maps.Clone(extraHeaders)
	headers[storedrequest.HeaderCallID] = []string{a.id.ForRecipient(recipient.IncarnationKey()).ElementID()}
	return headers
}

// verdict classifies a replica's result. If a broadcast does not succeed, its highest verdict decides, so that the
// message is retried for as long as a retry can help one replica.
type verdict int

const (
	verdictSucceeded verdict = iota
	verdictNotFound
	verdictFailedPermanently
	verdictBusy
	verdictRetryable
)

func (r replicaResult) verdict(spec *function.Specification) verdict {
	config, status := spec.Configuration.DefaultAsync, int(r.GetStatus())
	switch {
	case r.GetOutcome() != wire.TryOutcome_TRY_OUTCOME_ANSWERED:
		return verdictRetryable
	case config.IsSuccess(status):
		return verdictSucceeded
	case spec.IsBusy(status, r.GetRetryAfterMs() > 0):
		return verdictBusy
	case config.RetriesStatus(status), r.GetReplicaIsStarting():
		return verdictRetryable
	case status == http.StatusNotFound:
		return verdictNotFound
	}
	return verdictFailedPermanently
}

func (r replicaResult) wasSent() bool {
	return !r.GetUnsent() && r.GetOutcome() != wire.TryOutcome_TRY_OUTCOME_RELEASED
}

// decideBroadcast picks one of results, which is not empty, and adapts it to stand for the whole attempt.
func decideBroadcast(mode function.DeliveryMode, spec *function.Specification, results []replicaResult) replicaResult {
	if !slices.ContainsFunc(results, replicaResult.wasSent) {
		return results[0]
	}
	byVerdict := func(a, b replicaResult) int { return cmp.Compare(a.verdict(spec), b.verdict(spec)) }
	best, worst := slices.MinFunc(results, byVerdict), slices.MaxFunc(results, byVerdict)
	switch {
	case mode == function.BroadcastAny && best.verdict(spec) == verdictSucceeded:
		return best
	case mode == function.BroadcastAny && worst.verdict(spec) == verdictNotFound:
		// The replica that the message is for may be about to appear.
		worst.Outcome = wire.TryOutcome_TRY_OUTCOME_NO_ANSWER
		worst.Status = 0
		worst.Error = "every ready replica responded with 404"
	case worst.GetOutcome() != wire.TryOutcome_TRY_OUTCOME_ANSWERED && len(results) > 1:
		// The attempt counts, or the other replicas would get the message again without end.
		worst.Outcome = wire.TryOutcome_TRY_OUTCOME_NO_ANSWER
		worst.Unsent = false
		worst.Error = fmt.Sprintf("one of %d replicas failed: %s", len(results), worst.GetError())
	}
	return worst
}
