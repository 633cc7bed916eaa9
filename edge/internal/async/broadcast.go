package async

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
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
}

// broadcast sends a stream message to every ready replica, and waits for all of them. granted is the lease of the
// replica that the queue has chosen, so there is at least one. It returns the result that decides the attempt.
func (d *Deliverer) broadcast(
	ctx context.Context, a *attempt, granted *replica.Lease, request *wire.StoredRequest, extraHeaders http.Header,
) replicaResult {
	f, mode := granted.Function, function.DeliveryMode(request.GetPublisher().GetDeliveryMode())
	request.NoCallback = true
	leases := []*replica.Lease{granted}
	for _, r := range f.UsableReplicas() {
		if r.Name == granted.Name {
			continue
		}
		if lease, ok := f.TryLeaseNamedReplica(r.Name, loadreport.Delivery); ok {
			leases = append(leases, lease)
		}
	}
	concurrency := len(leases)
	if a.grant.GetBodySize() > 0 {
		concurrency = maxBroadcastBodyReads
	}
	slots := make(chan struct{}, concurrency)
	results := make([]replicaResult, len(leases))
	var requests sync.WaitGroup
	for i, lease := range leases {
		headers := maps.Clone(extraHeaders)
		headers[headerDeliveryMode] = []string{string(mode)}
		// With the call's own ID, one replica's callback would end the attempt for all, and a function that records
		// its IDs in a shared database would process the message only once.
		headers[storedrequest.HeaderCallID] = []string{a.id.ForRecipient(lease.IncarnationKey()).ElementID()}
		slots <- struct{}{}
		requests.Go(func() {
			results[i] = replicaResult{d.sendRequest(ctx, a, lease, request, headers, nil), lease.Name}
			if lease != granted {
				lease.End()
			}
			<-slots
		})
	}
	requests.Wait()
	return decideBroadcast(mode, f.Spec(), results)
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
