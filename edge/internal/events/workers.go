package events

import (
	"net/http"
	"net/url"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/message"
)

// MaxMessage is the largest message that all workers take which would get this event, in bytes; 0: there are none.
func (p *Publisher) MaxMessage(event string, from access.Caller) (most int64) {
	for _, f := range p.subscribers(event, from) {
		if own := f.Spec().MaxMessage; own > 0 && (most == 0 || own < most) && len(f.Ready()) > 0 {
			most = own
		}
	}
	return most
}

// mark names the event for a worker, which gets events in a form of their own. Other replicas get no mark.
func (d *delivery) mark() http.Header {
	if !d.f.OfWorkers() {
		return nil
	}
	return http.Header{message.HeaderEvent: {url.QueryEscape(d.event)}}
}
