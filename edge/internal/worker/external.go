package worker

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A worker is external if it is not authorized to serve its function name, and was admitted only because the
// setting EDGE_WORKERS_OPEN lets anyone register an unused name. An external worker gets only events and
// stream messages that the sending edge has marked as public, and gets them without credentials. The edge to which
// the worker is connected enforces these rules, because no other edge knows that the worker is external.

// authorize decides whether the caller may register functionName, and whether it is then an external worker.
// If it may not, refusalReason is not empty.
func (i Identity) authorize(allowedNames NameAllowlist, functionName string) (isExternal bool, refusalReason string) {
	if i.KeyOwner == "" {
		return i.AllowExternal, ""
	}
	refusalReason = allowedNames.refusalReason(i.KeyOwner, functionName)
	if refusalReason != "" && i.AllowExternal {
		return true, ""
	}
	return false, refusalReason
}

// nameQuotaOwner returns the party against whose quota of function names the registration counts: the owner
// of the API key, all external workers together, or "" for an internal caller, which the queue counts by
// namespace.
func (i Identity) nameQuotaOwner(isExternal bool) string {
	switch {
	case isExternal:
		return wire.ExternalWorkerHolder
	case i.KeyOwner != "":
		return "key:" + i.KeyOwner
	}
	return ""
}

// restrictIfExternal applies the rules for external workers to an event or a stream message. It withholds a private
// one, and deletes the publisher's credentials and the proxy headers, which can carry tokens too.
func (ca *call) restrictIfExternal(r protocol.Request, internalHeader http.Header) {
	if !ca.conn.isExternal() {
		return
	}
	ca.isWithheld = internalHeader.Get(storedrequest.HeaderEventPublic) != "true"
	for name := range r.Headers {
		if name == "Authorization" || name == "Cookie" || header.IsForwardingHeader(name) {
			delete(r.Headers, name)
		}
	}
}

// warnPrivateSubscriptions logs the subscriptions of an external worker that have no effect.
func (c *conn) warnPrivateSubscriptions(r *protocol.Registration) {
	var events []string
	for _, subscription := range r.Spec.SubscribeEvents {
		if subscription.Visibility != function.Public {
			events = append(events, subscription.Name)
		}
	}
	if len(events) > 0 {
		c.hub.Log.Warn("an external worker gets no private events; give it an API key and list its name in EDGE_WORKERS",
			"fn", r.Name, "events", events)
	}
}
