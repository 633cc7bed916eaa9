package access_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRelayNeedsKeyOfPrivateSubscriber(t *testing.T) {
	t.Parallel()
	spec, _ := function.Parse("api", map[string]string{
		function.AnnotationDefaultVisibility: "Private",
		function.AnnotationRequireKey:        "true",
		function.AnnotationSubscribeEvents:   "news",
		function.AnnotationSubscribeStream:   "news",
	})
	relay := &wire.Publisher{Forwarded: true, Keys: &wire.PublisherKeys{}}
	event := access.DecideEventDelivery(&spec, "news", "/", relay)
	message := access.StreamSubscription{Stream: "news", Spec: &spec}.DecideMessage("/", relay)
	if event != access.DenyNoKey || message != access.DenyNoKey {
		t.Errorf("decisions on the event and the message = %v and %v, want DenyNoKey", event, message)
	}
}

func TestEventsAndStreamsFollowKeysAndHost(t *testing.T) {
	t.Parallel()
	external := func(keys *wire.PublisherKeys) *wire.Publisher { return &wire.Publisher{External: true, Keys: keys} }
	publishers := []*wire.Publisher{
		external(&wire.PublisherKeys{}),
		external(&wire.PublisherKeys{Holder: "partner"}),
		external(&wire.PublisherKeys{Holder: "ci"}),
		external(&wire.PublisherKeys{UsesAnyAddress: true}),
		{Forwarded: true, Keys: &wire.PublisherKeys{}},
		{},
		external(nil),
	}
	for _, c := range []struct {
		item, requireKey, host string
		// want has a letter for each publisher: anonymous, partner, ci, an operator, a relay, internal, and one whose keys
		// were not recorded.
		want string
	}{
		{"news", "", "", "yyyyyyy"},
		{"news", "true", "", "nyynnyy"},
		{"news", "ci", "", "nnynnyy"},
		{"news", "ci", "shop.example", "nnynnyy"},
		{"news", "", "shop.example", "nyyyyyy"},
		{"Public:news", "ci", "shop.example", "yyyyyyy"},
		{"Public:news,news", "ci", "", "yyyyyyy"},
	} {
		annotations := map[string]string{
			function.AnnotationSubscribeEvents: c.item,
			function.AnnotationSubscribeStream: c.item,
			function.AnnotationHost:            c.host,
		}
		if c.requireKey != "" {
			annotations[function.AnnotationRequireKey] = c.requireKey
		}
		parsed, _ := function.Parse("shop", annotations)
		spec, err := function.Decode(function.Encode(parsed.ForEdges()))
		if err != nil {
			t.Fatal(err)
		}
		subscription := access.StreamSubscription{Stream: "news", Spec: &spec}
		letters := map[bool]string{true: "y", false: "n"}
		var events, messages string
		for _, publisher := range publishers {
			events += letters[access.DecideEventDelivery(&spec, "news", "/", publisher) == access.Allow]
			messages += letters[subscription.DecideMessage("/", publisher) == access.Allow]
		}
		if events != c.want || messages != c.want {
			t.Errorf("%v admits the events %s and the messages %s, want %s", annotations, events, messages, c.want)
		}
	}
}
