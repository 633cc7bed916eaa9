package worker

import (
	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/function"
)

// A worker that was admitted only by EDGE_WORKERS_OPEN is external. Only the edge that holds its connection knows that,
// so this edge enforces the rules, whichever edge took the event: an external worker gets only events that the
// publishing edge has marked as public, and gets them without credentials.

// authorize decides whether the applicant may register a name, and whether its worker is then external. A refusal that
// is not empty says why it may not.
func (a Applicant) authorize(names Names, name string) (external bool, refusal string) {
	if a.Holder == "" {
		return a.Open, ""
	}
	refusal = names.refusal(a.Holder, name)
	if refusal != "" && a.Open {
		return true, ""
	}
	return false, refusal
}

// quotaHolder returns wire.WorkerFunction.Holder for the applicant's names.
func (a Applicant) quotaHolder() string {
	switch {
	case a.Holder != "":
		return "key:" + a.Holder
	case a.Open:
		return "external"
	}
	return ""
}

// removeCredentials deletes the publisher's credentials, and the proxy headers, which can carry tokens too.
func removeCredentials(r protocol.Request) {
	for name := range r.Headers {
		if name == "Authorization" || name == "Cookie" || header.OfProxies(name) {
			delete(r.Headers, name)
		}
	}
}

// warnOfPrivateSubscriptions logs the subscriptions of an external worker that have no effect.
func (c *conn) warnOfPrivateSubscriptions(r *protocol.Registration) {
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
