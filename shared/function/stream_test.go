package function

import (
	"slices"
	"strings"
	"testing"
)

func TestStreamSubscriptions(t *testing.T) {
	spec, problems := Parse("billing", map[string]string{
		AnnotationSubscribeStream:   "Private:orders, public:Notes.v2,plain,plain",
		AnnotationDefaultVisibility: "Private",
		AnnotationStreamMaxAge:      "7d",
	})
	want := []StreamSubscription{
		{"orders", Private, 604800, 100000}, {"Notes.v2", Public, 604800, 100000}, {"plain", Private, 604800, 100000},
	}
	if len(problems) > 0 || spec.StreamsUnknown || !slices.Equal(spec.SubscribeStreams, want) {
		t.Fatalf("got %+v, problems %v", spec.SubscribeStreams, problems)
	}
	decoded, err := Decode(Encode(spec.ForEdges()))
	if err != nil || !slices.Equal(decoded.SubscribeStreams, want) {
		t.Errorf("after encoding: %+v, %v", decoded.SubscribeStreams, err)
	}
	spec, _ = Parse("billing", map[string]string{AnnotationSubscribeStream: "a", AnnotationStreamMaxLength: "5"})
	if got, _ := spec.StreamSubscription("a"); got != (StreamSubscription{"a", Public, 86400, 5}) {
		t.Errorf("got %+v", got)
	}
}

func TestInvalidStreamAnnotationsAreProblems(t *testing.T) {
	for _, c := range [][2]string{
		{AnnotationStreamMaxAge, "tomorrow"}, {AnnotationStreamMaxAge, "0"}, {AnnotationStreamMaxAge, "-5m"},
		{AnnotationStreamMaxLength, "0"}, {AnnotationStreamMaxLength, "many"},
		{AnnotationSubscribeStream, ".."}, {AnnotationSubscribeStream, "a b"}, {AnnotationSubscribeStream, "Privat:a"},
		{AnnotationSubscribeStream, "Private:"}, {AnnotationSubscribeStream, strings.Repeat("a", 257)},
		{AnnotationSubscribeStream, "Public:a,Private:a"},
	} {
		annotations := map[string]string{AnnotationSubscribeStream: "orders"}
		annotations[c[0]] = c[1]
		_, problems := Parse("billing", annotations)
		if len(problems) != 1 || problems[0].Key != c[0] || problems[0].Want == "" {
			t.Errorf("%s=%q: problems %v", c[0], c[1], problems)
		}
	}
}

func TestMisspelledStreamKeyLeavesSubscriptionsUnknown(t *testing.T) {
	for key, want := range map[string]bool{
		"SlimFaas/SubscribeStreams": true, "slimfaas/subscribestream": true, "SlimFaas/StreamMaxLenght": true,
		"SlimFaas/SubscribeEvent": false, AnnotationStreamIdle: false, "example.com/SubscribeStream": false,
	} {
		if spec, _ := Parse("billing", map[string]string{key: "5"}); spec.StreamsUnknown != want {
			t.Errorf("%s: StreamsUnknown is %t", key, spec.StreamsUnknown)
		}
	}
}
