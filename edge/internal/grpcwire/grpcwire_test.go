package grpcwire

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/api/problem"
)

func TestHasContentType(t *testing.T) {
	for contentType, want := range map[string]bool{
		"application/grpc": true, "application/grpc+proto": true, "application/grpc;a=b": true,
		"application/grpc-web": false, "application/grpc-web+proto": false, "application/json": false, "": false,
	} {
		if got := HasContentType(http.Header{"Content-Type": {contentType}}); got != want {
			t.Errorf("HasContentType(%q) = %t, want %t", contentType, got, want)
		}
	}
}

func TestSetStatusMapsHTTPStatus(t *testing.T) {
	for status, want := range map[int]string{
		400: "13", 401: "16", 403: "7", 404: "12", 408: "4", 409: "2", 413: "8", 429: "14", 502: "14", 503: "14",
		504: "4", 508: "13",
	} {
		header := http.Header{}
		SetStatus(header, "", problem.Problem{Status: status})
		if got := header.Get("Grpc-Status"); got != want {
			t.Errorf("%d: got %s, want %s", status, got, want)
		}
	}
}

func TestSetStatusEncodesAndCapsMessage(t *testing.T) {
	header := http.Header{}
	SetStatus(header, "", problem.Problem{Title: "T", Type: "urn:x", Detail: "100%\n" + strings.Repeat("é", 5000)})
	encoded := header.Get("Grpc-Message")
	if want := "T (urn:x): 100%25%0A%C3%A9"; !strings.HasPrefix(encoded, want) {
		t.Errorf("Grpc-Message = %q, want the prefix %q", encoded, want)
	}
	if len(encoded) > 3*maxMessageBytes {
		t.Errorf("Grpc-Message has %d bytes, want at most %d", len(encoded), 3*maxMessageBytes)
	}
	message, err := url.PathUnescape(encoded)
	if err != nil {
		t.Fatalf("decoding the Grpc-Message %q: %v", encoded, err)
	}
	if !utf8.ValidString(message) {
		t.Errorf("decoded Grpc-Message = %q, want valid UTF-8", message)
	}
}
