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

// MaxWorkerMessage returns the largest message size, in bytes, that all workers receiving this event accept.
// It returns 0 if no worker receives it.
func (p *Publisher) MaxWorkerMessage(event string, from access.Caller) (limit int64) {
	for _, f := range p.permittedSubscribers(event, from) {
		if workerLimit := f.Spec().MaxMessage; workerLimit > 0 && (limit == 0 || workerLimit < limit) &&
			len(f.EventTargets()) > 0 {
			limit = workerLimit
		}
	}
	return limit
}

// workerHeaders returns the internal headers that mark a request to a worker as an event, because the worker
// protocol has a separate message type for events. It returns nil for other replicas.
func (d *delivery) workerHeaders(to *replica.Replica) http.Header {
	if !to.IsWorker() {
		return nil
	}
	headers := http.Header{message.HeaderEvent: {url.QueryEscape(d.event)}}
	if d.public {
		headers.Set(message.HeaderEventPublic, "true")
	}
	return headers
}

// isPublic reports whether external workers may get an event that reaches these subscribers. A worker chooses the
// visibility of its own subscription, so one private subscription of any function makes the event private.
func isPublic(event string, subscribers []*replica.Function) bool {
	return !slices.ContainsFunc(subscribers, func(f *replica.Function) bool {
		subscription, ok := f.Spec().Subscription(event)
		return !ok || subscription.Visibility != function.Public
	})
}

// isWithheld reports whether r is the result of a private event for an external worker. Such a worker does
// not count as a subscriber, so the report omits it.
func (p *Publisher) isWithheld(r *wire.EventResult) bool {
	if r.GetStatus() != message.StatusEventWithheld {
		return false
	}
	f, ok := p.opts.Functions.Get(r.GetFunction())
	return ok && f.HasWorkers()
}
