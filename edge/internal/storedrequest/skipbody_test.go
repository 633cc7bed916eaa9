package storedrequest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Over HTTP/2, net/http turns "Connection: close" into a GOAWAY for all streams.
func TestRefusedBodyClosesOnlyHTTP1Connection(t *testing.T) {
	for protoMajor, want := range map[int]string{1: "close", 2: ""} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("too long"))
		r.ProtoMajor = protoMajor
		if _, err := ReadBody(w, r, 1, nil); err == nil || w.Header().Get("Connection") != want {
			t.Errorf("HTTP/%d: Connection is %q after %v", protoMajor, w.Header().Get("Connection"), err)
		}
	}
}
