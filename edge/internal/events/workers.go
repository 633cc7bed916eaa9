package events

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxWorkerMessageBytes returns the largest message size that all workers (replicas connected by WebSocket)
// receiving this event accept. It returns 0 if no worker receives it.
func (p *Publisher) MaxWorkerMessageBytes(event, path string, caller *access.Principal) (maxBytes int64) {
	subscribers, _ := p.permittedSubscribers(event, path, caller)
	for _, f := range subscribers {
		if workerLimit := f.Spec().MaxMessage; workerLimit > 0 && (maxBytes == 0 || workerLimit < maxBytes) &&
			len(f.EventTargets()) > 0 {
			maxBytes = workerLimit
		}
	}
	return maxBytes
}

// workerHeaders returns the internal headers that mark a request to a worker as an event, because the worker
// protocol has a separate message type for events. It returns nil for other replicas.
func (d *delivery) workerHeaders(target *replica.Replica) http.Header {
	if !target.IsWorker() {
		return nil
	}
	headers := http.Header{storedrequest.HeaderEvent: {url.QueryEscape(d.eventName)}}
	if d.isPublicEvent {
		headers.Set(storedrequest.HeaderEventPublic, "true")
	}
	return headers
}

// isPublicToAllSubscribers reports whether every subscription to the event is public. Only then may external
// workers (those admitted without credentials) get the event. A worker chooses the visibility of its own
// subscription, so checking only that subscription would let it read any private event.
func isPublicToAllSubscribers(event string, subscribers []*replica.Function) bool {
	return !slices.ContainsFunc(subscribers, func(f *replica.Function) bool {
		subscription, ok := f.Spec().Subscription(event)
		return !ok || subscription.Visibility != function.Public
	})
}

// isWithheld reports whether r is the result of a private event for an external worker. Such a worker does
// not count as a subscriber, so the report omits it.
func (p *Publisher) isWithheld(r *wire.EventResult) bool {
	if r.GetStatus() != storedrequest.StatusEventWithheld {
		return false
	}
	f, ok := p.opts.Functions.Get(r.GetFunction())
	return ok && f.HasWorkers()
}
