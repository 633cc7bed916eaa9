package events

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// permittedSubscribers returns the subscribers that the caller may reach at a path, sorted by name. skipped are those
// that it could reach at another path.
func (p *Publisher) permittedSubscribers(
	event, path string, caller *access.Principal,
) (permitted, skipped []*replica.Function) {
	subscribers := p.opts.Functions.Subscribers(event)
	permitted = make([]*replica.Function, 0, len(subscribers))
	for _, f := range subscribers {
		switch access.Decide(caller, access.ReachSubscriber, access.Resource{Function: f, Event: event, Path: path}) {
		case access.Allow:
			permitted = append(permitted, f)
		case access.DenyPrivatePath:
			skipped = append(skipped, f)
		default:
		}
	}
	return permitted, skipped
}

// recordSkipped counts skipped subscribers, and adds them to their recent activity. The publisher is not told.
func (p *Publisher) recordSkipped(event string, skipped []*replica.Function) {
	for _, f := range skipped {
		p.skippedCount.Add(1)
		p.opts.RecentDeliveries.AddEvent(event, time.Now().UnixMilli(),
			[]*wire.EventResult{{Function: f.Name(), Error: function.ReasonPrivatePath, Skipped: true}})
	}
}

// SkippedCount returns how often a subscriber was skipped because an event's path is private to it.
func (p *Publisher) SkippedCount() uint64 { return p.skippedCount.Load() }

// hasBecomePrivate reports whether the event's path is now closed to its publisher. A rule can arrive while the
// subscriber wakes or a retry waits, or reach a helper before the origin.
func (d *delivery) hasBecomePrivate() bool {
	return d.request.GetPublisher().GetExternal() && d.fn.Spec().IsExplicitlyPrivate(d.request.GetPath())
}
