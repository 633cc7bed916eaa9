package callview_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestParseRequestPrefix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request      *wire.StoredRequest
		method, path string
	}{
		{&wire.StoredRequest{Method: "POST", Path: "/a%2Fb", Query: "x=1", Body: make([]byte, 5000)}, "POST", "/a%2Fb?x=1"},
		{&wire.StoredRequest{
			Method:  "GET",
			Path:    "/",
			Headers: []*wire.Header{{Name: "Host", Values: []string{"h"}}},
		}, "GET", "/"},
		// Of the 64 bytes that are parsed, 56 remain for the path after its slash.
		{&wire.StoredRequest{Method: "GET", Path: "/" + strings.Repeat("x", 100)}, "GET",
			"/" + strings.Repeat("x", 56) + "…"},
		{&wire.StoredRequest{}, "", ""},
	} {
		stored, err := proto.Marshal(c.request)
		if err != nil {
			t.Fatal(err)
		}
		if method, path := callview.ParseRequestPrefix(stored[:min(len(stored), 64)]); method != c.method || path != c.path {
			t.Errorf("%q %q, want %q %q", method, path, c.method, c.path)
		}
	}
	if method, path := callview.ParseRequestPrefix([]byte{0x0a, 0xff}); method != "" || path != "" {
		t.Errorf("malformed input: got %q %q, want empty strings", method, path)
	}
}
