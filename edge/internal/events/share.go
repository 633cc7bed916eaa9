package events

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits on sharing the calls of an event with other edges.
const (
	// minCallsToShare is the number of calls below which the origin delivers an event alone.
	minCallsToShare = 32
	// minCallsPerShare is the smallest number of calls that justifies a bus message.
	minCallsPerShare = 16
	// maxHelpers limits the other edges that help with one event.
	maxHelpers = 15
	// maxSharedBody and maxSharedRequest limit what is sent over the bus, in bytes. A larger request is not shared.
	maxSharedBody    = 32 << 10
	maxSharedRequest = 40 << 10
	// maxShareBytes limits the message of one share. A larger share is split in two.
	maxShareBytes = wire.MaxBusMessage - 1<<10
)

// Bus is the part of the bus client that sharing needs.
type Bus interface {
	// Converse sends m as a request and passes each reply to handle, one at a time and in order, until stop
	// is called.
	RequestStream(subject string, m proto.Message, handle func(reply []byte, err error)) (stop func(), err error)
	Publish(subject string, m proto.Message) error
	Respond(reply string, m proto.Message) error
}

// share is a subset of an event's calls that is offered to another edge, together with the offer message.
type share struct {
	helper  string // incarnation of that edge
	calls   []*delivery
	message *wire.EventShare
}

// planShares divides the calls of one event evenly between this edge and the helpers. Calls that do not fit
// into a bus message stay local. It sends nothing.
func planShares(
	calls []*delivery, helpers []string, event, origin string, request *wire.StoredRequest,
) (local []*delivery, shares []*share) {
	helpers = helpers[:min(len(helpers), maxHelpers, len(calls)/minCallsPerShare)]
	if len(calls) < minCallsToShare || len(helpers) == 0 || len(request.GetBody()) > maxSharedBody ||
		proto.Size(request) > maxSharedRequest {
		return calls, nil
	}
	parts := len(helpers) + 1
	boundary := func(i int) int { return i * len(calls) / parts }
	local = calls[:boundary(1):boundary(1)]
	for i, helper := range helpers {
		todo := [][]*delivery{calls[boundary(i+1):boundary(i+2)]}
		for len(todo) > 0 {
			part := todo[0]
			todo = todo[1:]
			m := &wire.EventShare{Taker: origin, Event: event, Request: request, Targets: groupByFunction(part)}
			switch {
			case proto.Size(m) <= maxShareBytes:
				shares = append(shares, &share{helper: helper, calls: part, message: m})
			case len(part) == 1:
				local = append(local, part[0])
			default:
				todo = append(todo, part[:len(part)/2], part[len(part)/2:])
			}
		}
	}
	return local, shares
}

// groupByFunction converts calls, which are ordered by function, to one target per function.
func groupByFunction(calls []*delivery) (all []*wire.EventTarget) {
	for i, d := range calls {
		if i == 0 || calls[i-1].function != d.function {
			t := &wire.EventTarget{
				Function: d.function, TimeoutMs: uint64(d.retry.timeout.Milliseconds()), RetryStatuses: d.retry.statuses,
				WithoutCredentials: d.stripCredentials,
			}
			for _, delay := range d.retry.delays {
				t.RetryDelaysMs = append(t.RetryDelaysMs, uint64(delay.Milliseconds()))
			}
			all = append(all, t)
		}
		last := all[len(all)-1]
		last.Replicas = append(last.Replicas, d.replica)
	}
	return all
}

// splitDeliveries picks helpers at random, and returns the calls that stay local and the shares for the
// helpers.
func (p *Publisher) splitDeliveries(
	event string, calls []*delivery, request *wire.StoredRequest,
) ([]*delivery, []*share) {
	if p.opts.Bus == nil || len(calls) < minCallsToShare {
		return calls, nil
	}
	helpers := p.opts.Roster.Peers()
	mrand.Shuffle(len(helpers), func(i, j int) { helpers[i], helpers[j] = helpers[j], helpers[i] })
	return planShares(calls, helpers, event, p.opts.Roster.Edge, request)
}

// delegateShare offers a share to its helper, waits for the results, and returns the calls that this edge
// must still make itself:
//   - If the helper declines or does not acknowledge in time, all calls. The helper has made none and never will.
//   - If the helper stops reporting, the calls without a result. Some of these may have been made already.
//   - Otherwise, the calls that the helper reported as not attempted.
func (p *Publisher) delegateShare(ctx context.Context, s *share) (undelivered []*delivery) {
	type busReply struct {
		raw []byte
		err error
	}
	replies, done := make(chan busReply, 16), make(chan struct{})
	defer close(done)
	s.message.Id = make([]byte, 16)
	_, _ = rand.Read(s.message.Id) // never fails (crypto/rand)
	subject := wire.SubjectEventShare + "." + s.helper
	stop, err := p.opts.Bus.RequestStream(subject, s.message, func(raw []byte, err error) {
		select {
		case replies <- busReply{raw, err}:
		case <-done:
		}
	})
	if err != nil {
		return p.takeBackShare(s, err)
	}
	defer stop()

	pending := make(map[[2]string]*delivery, len(s.calls))
	for _, d := range s.calls {
		pending[[2]string{d.function, d.replica}] = d
	}
	begun := false
	timeout := time.NewTimer(wire.EventAckWithin)
	defer timeout.Stop()
	for len(pending) > 0 {
		var reply wire.EventShareReply
		select {
		case a := <-replies:
			err := a.err
			if err == nil {
				err = proto.Unmarshal(a.raw, &reply)
			}
			if err == nil && !begun {
				if reply.GetRefused() {
					err = errRefused
				} else {
					err = p.opts.Bus.Publish(subject, &wire.EventShare{Id: s.message.GetId(), Begin: true})
				}
			}
			if err != nil && !begun {
				return p.takeBackShare(s, err)
			}
			begun = true
		case <-timeout.C:
			if !begun {
				return p.takeBackShare(s, fmt.Errorf("no acknowledgement within %v", wire.EventAckWithin))
			}
			p.shares.timedOut.Add(1)
			p.opts.Log.Warn("helper edge stopped reporting on a shared event; repeating its calls",
				"helper", s.helper, "calls", len(pending))
			return appendPending(undelivered, pending)
		case <-ctx.Done():
			return appendPending(undelivered, pending)
		}
		timeout.Reset(wire.EventHelperTimeout)
		for _, r := range reply.GetResults() {
			key := [2]string{r.GetFunction(), r.GetReplica()}
			d, isPending := pending[key]
			if !isPending {
				continue
			}
			delete(pending, key)
			if r.GetTries() == 0 {
				undelivered = append(undelivered, d)
				continue
			}
			d.result.Status = r.GetStatus()
			d.result.Tries = r.GetTries()
			d.result.Error = r.GetError()
			d.result.DurationMs = r.GetDurationMs()
		}
	}
	p.shares.completed.Add(1)
	return undelivered
}

var errRefused = errors.New("refused")

// takeBackShare counts a share that its helper did not accept, and returns all its calls.
func (p *Publisher) takeBackShare(s *share, err error) []*delivery {
	p.shares.declined.Add(1)
	p.opts.Log.Debug("helper edge did not accept its share of an event",
		"helper", s.helper, "calls", len(s.calls), "err", err)
	return s.calls
}

func appendPending(undelivered []*delivery, pending map[[2]string]*delivery) []*delivery {
	for _, d := range pending {
		undelivered = append(undelivered, d)
	}
	return undelivered
}
