package storedrequest

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStreamCredentialsStayInTheirNamespace(t *testing.T) {
	for namespace, want := range map[string]string{"shop": "Bearer secret", "added-later": "", "": ""} {
		stored := &wire.StoredRequest{Headers: []*wire.Header{
			{Name: "Authorization", Values: []string{"Bearer secret"}}, {Name: "Cookie", Values: []string{"a=b"}},
			{Name: "Accept", Values: []string{"*/*"}},
		}}
		stored.Publisher = &wire.Publisher{Credentials: TakeCredentials(stored), CredentialsNamespace: "shop"}
		if len(stored.GetHeaders()) != 1 {
			t.Fatalf("an older edge would send %v", stored.GetHeaders())
		}
		PrepareStreamMessage(stored, &wire.FunctionRecord{Namespace: namespace}, &function.Specification{})
		if got := headerValue(stored, "Authorization"); got != want {
			t.Errorf("a subscriber in %q gets %q, want %q", namespace, got, want)
		}
	}
}

func TestExternalMessageReachesOnlyPublicSubscribers(t *testing.T) {
	const stream, visibility = function.AnnotationSubscribeStream, function.AnnotationDefaultVisibility
	for _, c := range []struct {
		annotations map[string]string
		want        bool
	}{
		{map[string]string{stream: "Public:orders", visibility: "Private"}, true},
		{map[string]string{stream: "Private:orders"}, false},
		{nil, true},
		{map[string]string{stream: "orders", function.AnnotationPathsStartWithVisibility: "Private:/admin"}, false},
		{map[string]string{stream: "Public:other", visibility: "Private"}, false},
		{map[string]string{function.AnnotationPathsStartWithVisibility: "Private:/admin"}, false},
		{map[string]string{function.AnnotationRequireKey: "true"}, false},
	} {
		spec, _ := function.Parse("billing", c.annotations)
		for _, isExternal := range []bool{true, false} {
			stored := &wire.StoredRequest{
				Path:      "/admin/x",
				Publisher: &wire.Publisher{External: isExternal},
				Headers:   []*wire.Header{{Name: wire.HeaderStreamName, Values: []string{"orders"}}},
			}
			got := PrepareStreamMessage(stored, &wire.FunctionRecord{ListsStreams: true}, &spec) == access.Allow
			if got != (c.want || !isExternal) {
				t.Errorf("%v, external publisher %t: allowed is %t", c.annotations, isExternal, got)
			}
		}
	}
}

// A record lists no streams after a typo. That must open no private function.
func TestIncompleteRecordAdmitsOnlyDeclaredSubscriptions(t *testing.T) {
	for _, c := range []struct {
		streams            string
		byAnnotation, want bool
	}{{"", true, true}, {"", false, false}, {"Private:orders", true, false}, {"Public:orders", false, true}} {
		spec, _ := function.Parse("billing", map[string]string{
			function.AnnotationSubscribeStream: c.streams, function.AnnotationDefaultVisibility: "Private",
		})
		stored := &wire.StoredRequest{
			Path:      "/",
			Publisher: &wire.Publisher{External: true, SubscribedByAnnotation: c.byAnnotation},
			Headers:   []*wire.Header{{Name: wire.HeaderStreamName, Values: []string{"orders"}}},
		}
		if got := PrepareStreamMessage(stored, &wire.FunctionRecord{}, &spec) == access.Allow; got != c.want {
			t.Errorf("%+v: PrepareStreamMessage() = %t, want %t", c, got, c.want)
		}
	}
}
