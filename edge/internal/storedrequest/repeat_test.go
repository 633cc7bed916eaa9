package storedrequest

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A redirect is not followed if its status implies that the function has done the work: 303, 302 after a
// method other than GET or HEAD, or a status that is configured as a success.
func TestRedirectNeverRepeatsFinishedWork(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		status, _ := strconv.Atoi(r.URL.RawQuery)
		w.Header().Set("Location", "/orders/?"+r.URL.RawQuery)
		w.WriteHeader(status)
	}))
	defer server.Close()
	target := targetAt(server.Listener.Addr().String())
	target.Spec = &function.Specification{}
	target.Spec.Configuration.DefaultAsync.HttpStatusSuccess = []int{307}
	target.Spec.Configuration.DefaultPublish.HttpStatusSuccess = []int{308}
	transport := newTestTransport(t)
	for _, c := range []struct {
		method                              string
		status                              int
		wantCallRequests, wantEventRequests int32 // how many requests the function gets
	}{
		{"POST", 301, 2, 2},
		{"GET", 302, 2, 2},
		{"HEAD", 302, 2, 2},
		{"POST", 302, 1, 1},
		{"DELETE", 302, 1, 1},
		{"POST", 303, 1, 1},
		{"GET", 303, 1, 1},
		{"GET", 304, 1, 1},
		{"POST", 307, 1, 2},
		{"POST", 308, 2, 1},
	} {
		request := &wire.StoredRequest{Method: c.method, Path: "/orders", Query: strconv.Itoa(c.status)}
		if _, err := transport.SendCall(t.Context(), target, request, nil, nil, nil); err != nil {
			t.Fatal(err)
		}
		callRequests := requests.Swap(0)
		if _, err := transport.SendEvent(t.Context(), target, request, nil); err != nil {
			t.Fatal(err)
		}
		if eventRequests := requests.Swap(0); callRequests != c.wantCallRequests || eventRequests != c.wantEventRequests {
			t.Errorf("%s, %d: %d requests for a call and %d for an event, want %d and %d",
				c.method, c.status, callRequests, eventRequests, c.wantCallRequests, c.wantEventRequests)
		}
	}
}

func TestOnlyAnEventIsRepeatedAfterItsConnectionCloses(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		requests.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer server.Close()
	target := targetAt(server.Listener.Addr().String())
	transport := newTestTransport(t)
	for method, wantEventRequests := range map[string]int32{"GET": 2, "PUT": 2, "DELETE": 2, "POST": 1} {
		request := &wire.StoredRequest{Method: method, Path: "/"}
		_, err := transport.SendCall(t.Context(), target, request, nil, nil, nil)
		if got := requests.Swap(0); got != 1 || err == nil {
			t.Errorf("%s: %d requests for an attempt (%v), want 1 and an error", method, got, err)
		}
		_, err = transport.SendEvent(t.Context(), target, request, nil)
		if got := requests.Swap(0); got != wantEventRequests || err == nil {
			t.Errorf("%s: %d requests for an event (%v), want %d and an error", method, got, err, wantEventRequests)
		}
	}
}
