package events

import (
	"net/http"
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Only subscribers in the publisher's namespace get its credentials, unless it asks to forward them to all.
func TestCredentialsStayInTheNamespace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                    string
		everywhere, onlyOneTeam bool
		want                    map[string]bool
	}{
		{"two teams", false, false, map[string]bool{"near ": true, "far ": true}},
		{"as the publisher asks", true, false, map[string]bool{"near secret": true, "far secret": true}},
		{"one team", false, true, map[string]bool{"near secret": true}},
	} {
		b := newFixture(t, 4)
		got := make(chan string, 2)
		newHandler := func(name string) http.HandlerFunc {
			return func(_ http.ResponseWriter, r *http.Request) {
				got <- name + r.Header.Get("Authorization") + r.Header.Get("Cookie")
			}
		}
		b.addFunction("near", subscriberSpec(noRetries, publicEvent("e")), newHandler("near "))
		near, _ := b.set.Get("near")
		record := near.Record()
		record.Namespace, record.Version = "team-a", &wire.Version{Epoch: 2, Seq: 1}
		spec := *near.Spec()
		b.set.Apply(record, &spec)
		if !c.onlyOneTeam {
			b.addFunction("far", subscriberSpec(noRetries, publicEvent("e")), newHandler("far "))
			far, _ := b.set.Get("far")
			record, spec := far.Record(), *far.Spec()
			record.Namespace, record.Version = "team-b", &wire.Version{Epoch: 2, Seq: 2}
			b.set.Apply(record, &spec)
		}
		// The publisher is external, so it belongs to neither namespace.
		request := &wire.StoredRequest{
			Method: "POST", Path: "/", Headers: []*wire.Header{{Name: "Authorization", Values: []string{"secret"}}},
		}
		from := access.Caller{Addr: netip.MustParseAddr("203.0.113.9")}
		report, permitted, err := b.publisher.Publish(t.Context(), "e", from, c.everywhere, request, func() {})
		if err != nil || !permitted {
			t.Fatalf("%s: %v, %v", c.name, permitted, err)
		}
		<-report
		for range c.want {
			if received := <-got; !c.want[received] {
				t.Errorf("%s: a subscriber got %q", c.name, received)
			}
		}
	}
}
