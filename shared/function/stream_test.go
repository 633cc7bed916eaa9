package function

import (
	"slices"
	"strings"
	"testing"
)

func TestStreamSubscriptions(t *testing.T) {
	spec, problems := Parse("billing", map[string]string{
		AnnotationSubscribeStream: "Private:orders, public:Notes.v2,plain,plain," +
			"Public:one:single,Public:any: broadcastany,Private:all:BroadcastAll,Public:BroadcastAll",
		AnnotationDefaultVisibility: "Private",
		AnnotationStreamMaxAge:      "2d",
	})
	want := []StreamSubscription{
		{"orders", Private, 172800, 2147483647, Single}, {"Notes.v2", Public, 172800, 2147483647, Single},
		{"plain", Private, 172800, 2147483647, Single}, {"one", Public, 172800, 2147483647, Single},
		{"any", Public, 172800, 2147483647, BroadcastAny}, {"all", Private, 172800, 2147483647, BroadcastAll},
		{"BroadcastAll", Public, 172800, 2147483647, Single},
	}
	if len(problems) > 0 {
		t.Fatalf("problems of Parse() = %v, want none", problems)
	}
	if spec.StreamsUnknown {
		t.Fatal("StreamsUnknown = true, want false")
	}
	if !slices.Equal(spec.SubscribeStreams, want) {
		t.Fatalf("SubscribeStreams = %+v, want %+v", spec.SubscribeStreams, want)
	}
	decoded, err := Decode(Encode(spec.ForEdges()))
	if err != nil {
		t.Errorf("Decode() of the encoded specification: %v", err)
	}
	if !slices.Equal(decoded.SubscribeStreams, want) {
		t.Errorf("SubscribeStreams after encoding = %+v, want %+v", decoded.SubscribeStreams, want)
	}
	spec, _ = Parse("billing", map[string]string{AnnotationSubscribeStream: "a", AnnotationStreamMaxLength: "5"})
	wantDefaults := StreamSubscription{"a", Public, 604800, 5, Single}
	if got, _ := spec.StreamSubscription("a"); got != wantDefaults {
		t.Errorf("StreamSubscription(a) = %+v, want %+v", got, wantDefaults)
	}
}

func TestModeNeedsNoVisibility(t *testing.T) {
	spec, problems := Parse("billing", map[string]string{AnnotationSubscribeStream: "orders,prices:BroadcastAll"})
	want := []StreamSubscription{
		{"orders", Public, 604800, 2147483647, Single}, {"prices", Public, 604800, 2147483647, BroadcastAll},
	}
	if len(problems) > 0 || spec.StreamsUnknown || !slices.Equal(spec.SubscribeStreams, want) {
		t.Errorf("SubscribeStreams = %+v with the problems %v, want %+v", spec.SubscribeStreams, problems, want)
	}
	if want := []string{"orders", "prices"}; !slices.Equal(spec.StreamsWithoutPrefix, want) {
		t.Errorf("StreamsWithoutPrefix = %q, want %q", spec.StreamsWithoutPrefix, want)
	}
}

func TestInvalidStreamAnnotationsLeaveFunctionRunning(t *testing.T) {
	for _, c := range [][2]string{
		{AnnotationStreamMaxAge, "tomorrow"}, {AnnotationStreamMaxAge, "0"}, {AnnotationStreamMaxAge, "-5m"},
		{AnnotationStreamMaxLength, "0"}, {AnnotationStreamMaxLength, "many"},
		{AnnotationSubscribeStream, ".."}, {AnnotationSubscribeStream, "a b"}, {AnnotationSubscribeStream, "Privat:a"},
		{AnnotationSubscribeStream, "Private:"}, {AnnotationSubscribeStream, strings.Repeat("a", 257)},
		{AnnotationSubscribeStream, "Public:a,Private:a"}, {AnnotationSubscribeStream, "orders,b:Broadcast"},
		{AnnotationSubscribeStream, "Public:a:Broadcast"}, {AnnotationSubscribeStream, "Public:a:"},
		{AnnotationSubscribeStream, "Private:a,Private:a:BroadcastAll"},
	} {
		annotations := map[string]string{AnnotationSubscribeStream: "orders"}
		annotations[c[0]] = c[1]
		spec, problems := Parse("billing", annotations)
		if len(problems) > 0 || !spec.StreamsUnknown {
			t.Errorf("%s=%q: problems %v, StreamsUnknown is %t", c[0], c[1], problems, spec.StreamsUnknown)
		}
		warnings := Warnings("billing", annotations)
		if len(warnings) != 1 || !strings.Contains(warnings[0], c[0]+"=") || !strings.Contains(warnings[0], ": expected ") {
			t.Errorf("Warnings() for %s=%q = %q, want one that names the annotation and what is expected", c[0], c[1], warnings)
		}
		if problems, _ := Review("billing", annotations); len(problems) != 1 {
			t.Errorf("problems of Review() for %s=%q = %v, want one", c[0], c[1], problems)
		}
		if ambiguous, ok := spec.StreamSubscription("a"); ok && ambiguous.Visibility != Private {
			t.Errorf("%s=%q makes the stream public", c[0], c[1])
		}
	}
}

func TestMisspelledStreamKeyLeavesSubscriptionsUnknown(t *testing.T) {
	for key, want := range map[string]bool{
		"SlimFaas/SubscribeStreams": true, "slimfaas/subscribestream": true, "SlimFaas/StreamMaxLenght": true,
		"SlimFaas/SubscribeEvent": false, AnnotationStreamIdle: false, "example.com/SubscribeStream": false,
	} {
		if spec, _ := Parse("billing", map[string]string{key: "5"}); spec.StreamsUnknown != want {
			t.Errorf("StreamsUnknown with the annotation %s = %t, want %t", key, spec.StreamsUnknown, want)
		}
	}
}
