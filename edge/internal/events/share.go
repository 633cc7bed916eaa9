package events

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits on sharing the calls of an event with other edges. The edge that received the event is the origin.
// It gives a subset of the calls (a share) to each of several other edges (the helpers).
const (
	// minCallsToShare is the number of calls below which the origin delivers an event alone.
	minCallsToShare = 32
	// minCallsPerShare is the smallest number of calls that justifies a bus message.
	minCallsPerShare = 16
	// minCallsForBusyHelper is the smallest share that goes to a busy helper. Edges with similar loads would only
	// trade shares, which shortens a large event, but wastes CPU time on a small one.
	minCallsForBusyHelper = 128
	// maxHelpers limits the other edges that help with one event.
	maxHelpers = 15
	// maxSharedBodyBytes and maxSharedRequestBytes limit what is sent over the bus, in bytes. A larger
	// request is not shared.
	maxSharedBodyBytes    = 32 << 10
	maxSharedRequestBytes = 40 << 10
	// maxShareBytes limits the message of one share. A larger share is split in two.
	maxShareBytes = wire.MaxBusMessage - 1<<10
)

// Bus is the part of the bus client that sharing needs.
type Bus interface {
	// RequestStream sends m as a request and passes each reply to handle, one at a time and in order, until
	// stop is called.
	RequestStream(subject string, m proto.Message, handle func(reply []byte, err error)) (stop func(), err error)
	Publish(subject string, m proto.Message) error
	Respond(reply string, m proto.Message) error
}

// share is a subset of an event's calls that is offered to another edge, together with the offer message.
type share struct {
	helperIncarnation string // the helper's ID, which changes when it restarts
	calls             []*delivery
	offer             *wire.EventShare
}

// planShares divides the calls of one event evenly between this edge and the helpers. The small share of a busy
// helper stays local, and so do calls that do not fit into a bus message. It sends nothing.
func planShares(
	calls []*delivery, helpers []helper, event, originEdge string, request *wire.StoredRequest,
) (local []*delivery, shares []*share) {
	helpers = helpers[:min(len(helpers), maxHelpers, len(calls)/minCallsPerShare)]
	if len(calls) < minCallsToShare || len(helpers) == 0 || len(request.GetBody()) > maxSharedBodyBytes ||
		proto.Size(request) > maxSharedRequestBytes {
		return calls, nil
	}
	edgeCount := len(helpers) + 1
	startOfPortion := func(i int) int { return i * len(calls) / edgeCount }
	local = calls[:startOfPortion(1):startOfPortion(1)]
	for i, helper := range helpers {
		portion := calls[startOfPortion(i+1):startOfPortion(i+2)]
		if helper.isBusy && len(portion) < minCallsForBusyHelper {
			useOwnSlots(portion)
			local = append(local, portion...)
			continue
		}
		unassigned := [][]*delivery{portion}
		for len(unassigned) > 0 {
			part := unassigned[0]
			unassigned = unassigned[1:]
			m := &wire.EventShare{Origin: originEdge, Event: event, Request: request, Targets: groupByFunction(part)}
			switch {
			case proto.Size(m) <= maxShareBytes:
				shares = append(shares, &share{helperIncarnation: helper.incarnation, calls: part, offer: m})
			case len(part) == 1:
				local = append(local, part[0])
			default:
				unassigned = append(unassigned, part[:len(part)/2], part[len(part)/2:])
			}
		}
	}
	return local, shares
}

// useOwnSlots gives a share that stays local the concurrency that it would have had on its helper, so that slow
// subscribers take no longer when the edges are busy.
func useOwnSlots(calls []*delivery) {
	slots := make(chan struct{}, cap(calls[0].callSlots))
	for _, d := range calls {
		d.callSlots = slots
	}
}

// groupByFunction converts calls, which are ordered by function, to one target per function.
func groupByFunction(calls []*delivery) (targets []*wire.EventTarget) {
	for i, d := range calls {
		if i == 0 || calls[i-1].functionName != d.functionName {
			t := &wire.EventTarget{
				Function:           d.functionName,
				TimeoutMs:          uint64(d.retryPolicy.attemptTimeout.Milliseconds()),
				RetryStatuses:      d.retryPolicy.retryableStatuses,
				WithoutCredentials: d.stripCredentials,
			}
			targets = append(targets, t)
		}
		lastTarget := targets[len(targets)-1]
		lastTarget.Replicas = append(lastTarget.Replicas, d.replicaName)
	}
	return targets
}

// splitDeliveries picks helpers at random, and returns the calls that stay local and the shares for the
// helpers.
func (p *Publisher) splitDeliveries(
	event string, calls []*delivery, request *wire.StoredRequest,
) ([]*delivery, []*share) {
	if p.opts.Bus == nil {
		return calls, nil
	}
	p.opts.Roster.countEvent(len(calls))
	if len(calls) < minCallsToShare {
		return calls, nil
	}
	return planShares(calls, p.opts.Roster.shuffledHelpers(), event, p.opts.Roster.Edge, request)
}

// delegateShare offers a share to its helper and waits for the results. As they arrive, it passes to start the calls
// that the helper has not attempted, and those that need a retry. It returns the calls without a result:
//   - If the helper declines or does not acknowledge in time, all calls. The helper has made none and never will.
//   - If the helper stops reporting, the rest. Some of these may have been made already.
func (p *Publisher) delegateShare(ctx context.Context, s *share, start func([]*delivery)) (unreported []*delivery) {
	type busReply struct {
		raw []byte
		err error
	}
	replies, done := make(chan busReply, 16), make(chan struct{})
	defer close(done)
	s.offer.Id = make([]byte, 16)
	_, _ = rand.Read(s.offer.Id) // never fails (crypto/rand)
	subject := wire.SubjectEventShare + "." + s.helperIncarnation
	stop, err := p.opts.Bus.RequestStream(subject, s.offer, func(raw []byte, err error) {
		select {
		case replies <- busReply{raw, err}:
		case <-done:
		}
	})
	if err != nil {
		return p.reclaimShare(s, err)
	}
	defer stop()

	// pending holds the calls without a result, by function name and replica name.
	pending := make(map[[2]string]*delivery, len(s.calls))
	for _, d := range s.calls {
		pending[[2]string{d.functionName, d.replicaName}] = d
	}
	helperStarted := false
	timeout := time.NewTimer(wire.EventAckTimeout)
	defer timeout.Stop()
	for len(pending) > 0 {
		var reply wire.EventShareReply
		select {
		case received := <-replies:
			err := received.err
			if err == nil {
				err = proto.Unmarshal(received.raw, &reply)
			}
			if err == nil && !helperStarted {
				if reply.GetRefused() {
					err = errRefused
				} else {
					err = p.opts.Bus.Publish(subject, &wire.EventShare{Id: s.offer.GetId(), Begin: true})
				}
			}
			if err != nil && !helperStarted {
				return p.reclaimShare(s, err)
			}
			helperStarted = true
		case <-timeout.C:
			if !helperStarted {
				return p.reclaimShare(s, fmt.Errorf("no acknowledgement within %v", wire.EventAckTimeout))
			}
			p.delegationCounts.timedOut.Add(1)
			p.opts.Log.Warn("helper edge stopped reporting on a shared event; repeating its calls",
				"helper", s.helperIncarnation, "calls", len(pending))
			return slices.Collect(maps.Values(pending))
		case <-ctx.Done():
			return slices.Collect(maps.Values(pending))
		}
		timeout.Reset(wire.EventHelperTimeout)
		for _, r := range reply.GetResults() {
			key := [2]string{r.GetFunction(), r.GetReplica()}
			d, isPending := pending[key]
			if !isPending {
				continue
			}
			delete(pending, key)
			// The helper made no attempt, for example because it does not know the replica.
			isUntried := r.GetTries() == 0 && !r.GetSkipped()
			if !isUntried {
				d.adoptResult(r)
			}
			if isUntried || d.needsRetry() {
				start([]*delivery{d})
			}
		}
	}
	p.delegationCounts.completed.Add(1)
	return nil
}

// errRefused means that a helper declined an offer, because it is at capacity or shutting down.
var errRefused = errors.New("refused")

// reclaimShare counts a share that its helper did not accept, and returns all its calls.
func (p *Publisher) reclaimShare(s *share, err error) []*delivery {
	p.delegationCounts.declined.Add(1)
	p.opts.Log.Debug("helper edge did not accept its share of an event",
		"helper", s.helperIncarnation, "calls", len(s.calls), "err", err)
	return s.calls
}
