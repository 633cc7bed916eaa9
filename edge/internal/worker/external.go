package worker

import (
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/function"
)

// A worker that was admitted only by EDGE_WORKERS_OPEN is external. Only the edge that holds its connection
// knows that, so that edge enforces the rules, whichever edge received the event: an external worker gets
// only events that the publishing edge has marked as public, and gets them without credentials.

// authorize decides whether the caller may register name, and whether it is then an external worker. If it
// may not, refusal gives the reason.
func (i Identity) authorize(names Names, name string) (external bool, refusal string) {
	if i.Holder == "" {
		return i.AllowExternal, ""
	}
	refusal = names.checkAllowed(i.Holder, name)
	if refusal != "" && i.AllowExternal {
		return true, ""
	}
	return false, refusal
}

// quotaHolder returns the value of wire.WorkerFunction.Holder, the party whose quota the registered name
// counts against.
func (i Identity) quotaHolder() string {
	switch {
	case i.Holder != "":
		return "key:" + i.Holder
	case i.AllowExternal:
		return "external"
	}
	return ""
}

// removeCredentials deletes the publisher's credentials, and the proxy headers, which can carry tokens too.
func removeCredentials(r protocol.Request) {
	for name := range r.Headers {
		if name == "Authorization" || name == "Cookie" || header.IsProxyOnly(name) {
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
