package storedrequest

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFingerprintDistinguishesRequests(t *testing.T) {
	t.Parallel()
	base := &wire.StoredRequest{
		Method:  "POST",
		Path:    "/a",
		Query:   "b",
		Body:    []byte("c"),
		Headers: []*wire.Header{{Name: "Content-Type", Values: []string{"d"}}},
	}
	if Fingerprint(base) != Fingerprint(proto.CloneOf(base)) {
		t.Error("the same request has two fingerprints")
	}
	withTraceHeader := proto.CloneOf(base)
	withTraceHeader.Headers = append(withTraceHeader.Headers, &wire.Header{Name: "Traceparent", Values: []string{"x"}})
	if Fingerprint(base) != Fingerprint(withTraceHeader) {
		t.Error("a trace header changed the fingerprint")
	}
	for changedPart, mutate := range map[string]func(*wire.StoredRequest){
		"method":              func(r *wire.StoredRequest) { r.Method = "PUT" },
		"path":                func(r *wire.StoredRequest) { r.Path = "/A" },
		"query":               func(r *wire.StoredRequest) { r.Query = "" },
		"body":                func(r *wire.StoredRequest) { r.Body = []byte("C") },
		"content type":        func(r *wire.StoredRequest) { r.Headers[0].Values[0] = "D" },
		"header name":         func(r *wire.StoredRequest) { r.Headers[0].Name = "Content-Encoding" },
		"path/query boundary": func(r *wire.StoredRequest) { r.Path, r.Query = "/ab", "" },
	} {
		changed := proto.CloneOf(base)
		mutate(changed)
		if Fingerprint(base) == Fingerprint(changed) {
			t.Errorf("another %s has the same fingerprint", changedPart)
		}
	}
}
