package events

import (
	"net/http"
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Only subscribers in the publisher's namespace get its credentials, unless it asks to forward them to all.
func TestCredentialsStayInTheNamespace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, c := range []struct {
			name                                string
			forwardCredentials, singleNamespace bool
			wantReceived                        map[string]bool // keys are "<subscriber> <credentials that it gets, if any>"
		}{
			{"two namespaces: credentials are removed", false, false, map[string]bool{"near ": true, "far ": true}},
			{"publisher asks to forward credentials", true, false, map[string]bool{"near secret": true, "far secret": true}},
			{"one namespace: credentials are kept", false, true, map[string]bool{"near secret": true}},
		} {
			fx := newFixture(t, 4)
			got := make(chan string, 2)
			newHandler := func(name string) http.HandlerFunc {
				return func(_ http.ResponseWriter, r *http.Request) {
					got <- name + r.Header.Get("Authorization") + r.Header.Get("Cookie")
				}
			}
			fx.addFunction("near", subscriberSpec(noRetries, publicEvent("e")), newHandler("near "))
			near, _ := fx.functions.Get("near")
			record := near.Record()
			record.Namespace = "team-a"
			record.Version = &wire.Version{Epoch: 2, Seq: 1}
			spec := *near.Spec()
			fx.functions.Apply(record, &spec)
			if !c.singleNamespace {
				fx.addFunction("far", subscriberSpec(noRetries, publicEvent("e")), newHandler("far "))
				far, _ := fx.functions.Get("far")
				record, spec := far.Record(), *far.Spec()
				record.Namespace = "team-b"
				record.Version = &wire.Version{Epoch: 2, Seq: 2}
				fx.functions.Apply(record, &spec)
			}
			// The publisher is external, so it belongs to neither namespace.
			request := &wire.StoredRequest{
				Method:  "POST",
				Path:    "/",
				Headers: []*wire.Header{{Name: "Authorization", Values: []string{"secret"}}},
			}
			caller := &access.Principal{Caller: access.Caller{Addr: netip.MustParseAddr("203.0.113.9")}}
			_, permitted, err := fx.publisher.Publish(t.Context(), "e", caller, c.forwardCredentials, request)
			if err != nil {
				t.Fatalf("%s: Publish(): %v", c.name, err)
			}
			if !permitted {
				t.Fatalf("%s: Publish() of a public event was not permitted", c.name)
			}
			for range c.wantReceived {
				if received := <-got; !c.wantReceived[received] {
					t.Errorf("%s: a subscriber got %q", c.name, received)
				}
			}
		}
	})
}
