package events

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// skippedSubscriber is a subscriber that an event would reach at another path, with a key, or from another namespace.
type skippedSubscriber struct {
	function *replica.Function
	decision access.Decision
}

// permittedSubscribers returns the subscribers that the caller may reach at a path, sorted by name.
func (p *Publisher) permittedSubscribers(
	event, path string, caller *access.Principal,
) (permitted []*replica.Function, skipped []skippedSubscriber) {
	subscribers := p.opts.Functions.Subscribers(event)
	permitted = make([]*replica.Function, 0, len(subscribers))
	for _, f := range subscribers {
		decision := access.Decide(caller, access.ReachSubscriber, access.Resource{Function: f, Event: event, Path: path})
		if decision == access.DenyPrivatePath && caller.ForwardsTo(f) {
			f.RecordForwardedRefusal(caller.Addr, nil, time.Now())
		}
		switch decision {
		case access.Allow:
			permitted = append(permitted, f)
		case access.Deny:
		default:
			skipped = append(skipped, skippedSubscriber{f, decision})
		}
	}
	return permitted, skipped
}

// recordSkipped adds the event to the recent activity of skipped subscribers. The publisher is not told.
func (p *Publisher) recordSkipped(event string, publisher *wire.Publisher, skipped []skippedSubscriber) {
	for _, s := range skipped {
		name := s.function.Name()
		if s.decision == access.DenyOtherNamespace {
			p.opts.RecentDeliveries.AddNamespaceSkip(name, event, time.Now().UnixMilli())
			continue
		}
		p.opts.RecentDeliveries.AddEvent(event, time.Now().UnixMilli(),
			[]*wire.EventResult{{Function: name, Error: p.countRefusal(event, publisher, s), Skipped: true}})
	}
}

// countRefusal counts a subscriber whose own rules refuse an event, and returns the reason.
func (p *Publisher) countRefusal(event string, publisher *wire.Publisher, s skippedSubscriber) (reason string) {
	p.skippedCount.Add(1)
	if !s.decision.RefusesPublisher() {
		return function.ReasonPrivatePath
	}
	s.function.RecordPublisherRefusal(event, publisher.GetKeys().GetHolder(), time.Now())
	return function.ReasonPublisherRefused
}

// SkippedCount returns how often a subscriber was skipped because of its private paths, its keys or its host name.
func (p *Publisher) SkippedCount() uint64 { return p.skippedCount.Load() }

// skipIfRefused records the delivery as skipped, and returns true, if the subscriber's rules now refuse the event. A
// rule can arrive while the subscriber wakes or a retry waits, or reach a helper before the origin.
func (d *delivery) skipIfRefused() bool {
	publisher := d.request.GetPublisher()
	decision := access.DecideEventDelivery(d.fn.Spec(), d.eventName, d.request.GetPath(), publisher)
	if decision == access.Allow {
		return false
	}
	d.result.Error = d.publisher.countRefusal(d.eventName, publisher, skippedSubscriber{d.fn, decision})
	d.result.Skipped = true
	return true
}
