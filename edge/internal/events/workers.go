package events

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxMessage is the largest message that all workers take which would get this event, in bytes; 0: there are none.
func (p *Publisher) MaxMessage(event string, from access.Caller) (most int64) {
	for _, f := range p.subscribers(event, from) {
		if own := f.Spec().MaxMessage; own > 0 && (most == 0 || own < most) && len(f.EventTargets()) > 0 {
			most = own
		}
	}
	return most
}

// mark names the event for a worker, which gets events in a form of their own. Other replicas get no mark.
func (d *delivery) mark(to *replica.Replica) http.Header {
	if !to.IsWorker() {
		return nil
	}
	marks := http.Header{message.HeaderEvent: {url.QueryEscape(d.event)}}
	if d.public {
		marks.Set(message.HeaderEventPublic, "true")
	}
	return marks
}

// isPublic reports whether external workers may get an event that reaches these subscribers. A worker chooses the
// visibility of its own subscription, so one private subscription of any function makes the event private.
func isPublic(event string, subscribers []*replica.Function) bool {
	return !slices.ContainsFunc(subscribers, func(f *replica.Function) bool {
		subscription, ok := f.Spec().Subscription(event)
		return !ok || subscription.Visibility != function.Public
	})
}

// isWithheld reports whether a result is that of a private event to an external worker. Such a worker is no
// subscriber, so the report leaves it out.
func (p *Publisher) isWithheld(r *wire.EventResult) bool {
	if r.GetStatus() != message.StatusEventWithheld {
		return false
	}
	f, ok := p.opts.Functions.Get(r.GetFunction())
	return ok && f.OfWorkers()
}
