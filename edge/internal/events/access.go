package events

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// skippedSubscriber is a subscriber that an event would reach at another path, or from another namespace.
type skippedSubscriber struct {
	name     string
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
		case access.DenyPrivatePath, access.DenyOtherNamespace:
			skipped = append(skipped, skippedSubscriber{f.Name(), decision})
		default:
		}
	}
	return permitted, skipped
}

// recordSkipped adds the event to the recent activity of skipped subscribers, and counts those with a private path.
// The publisher is not told.
func (p *Publisher) recordSkipped(event string, skipped []skippedSubscriber) {
	for _, s := range skipped {
		if s.decision == access.DenyOtherNamespace {
			p.opts.RecentDeliveries.AddNamespaceSkip(s.name, event, time.Now().UnixMilli())
			continue
		}
		p.skippedCount.Add(1)
		p.opts.RecentDeliveries.AddEvent(event, time.Now().UnixMilli(),
			[]*wire.EventResult{{Function: s.name, Error: function.ReasonPrivatePath, Skipped: true}})
	}
}

// SkippedCount returns how often a subscriber was skipped because an event's path is private to it.
func (p *Publisher) SkippedCount() uint64 { return p.skippedCount.Load() }

// hasBecomePrivate reports whether the event's path is now closed to its publisher. A rule can arrive while the
// subscriber wakes or a retry waits, or reach a helper before the origin.
func (d *delivery) hasBecomePrivate() bool {
	return d.request.GetPublisher().GetExternal() && d.fn.Spec().IsExplicitlyPrivate(d.request.GetPath())
}
