package eventapi_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/eventapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// eventsFixture is an API with a fake publisher. The event "reload" has a public subscription, and "inside" a
// private one.
type eventsFixture struct {
	*apitest.Fixture
	published    []*wire.StoredRequest
	publishCalls int
	publishErr   error
	onPublish    func() // may be nil
	budget       *storedrequest.Budget
}

func newEventsFixture(t *testing.T) *eventsFixture {
	t.Helper()
	fx := &eventsFixture{Fixture: apitest.NewFixture(t)}
	fx.API.MaxBodyBytes = 1 << 20
	fx.budget = storedrequest.NewBudget(1, 1<<20, quota.Rule{Percent: 100})
	eventapi.Register(fx.API, eventapi.Routes{
		Publisher:    fx,
		Budget:       fx.budget,
		MaxBodyBytes: 1000,
	})
	return fx
}

func (f *eventsFixture) Publish(
	_ context.Context, event string, publisher *access.Principal, _ bool, request *wire.StoredRequest,
) ([]*wire.EventResult, bool, error) {
	f.publishCalls++
	if f.onPublish != nil {
		f.onPublish()
	}
	if event != "reload" && (event != "inside" || publisher.Kind() != wire.CallerKind_CALLER_KIND_INTERNAL) {
		return nil, false, nil
	}
	f.published = append(f.published, request)
	return []*wire.EventResult{
		{Function: "f", Replica: "fn-f-0", Status: 200, Tries: 2, DurationMs: 12},
		{Function: "f", Replica: "fn-f-1", Tries: 1, Error: "connection refused"},
	}, true, f.publishErr
}

func (f *eventsFixture) MaxWorkerMessageBytes(string, string, *access.Principal) int64 { return 0 }

func TestPublishResponses(t *testing.T) {
	t.Parallel()
	fx := newEventsFixture(t)
	for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"} {
		for _, target := range []string{"/publish-event/reload", "/publish-event/reload/a%2Fb/?x=1"} {
			if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, method, target); w.Code != 204 ||
				w.Body.Len() != 0 {
				t.Errorf("%s %s = %d %q, want 204 without a body", method, target, w.Code, w.Body)
			}
		}
	}
	if got := fx.published[1]; got.GetMethod() != "GET" || got.GetPath() != "/a%2Fb/" || got.GetQuery() != "x=1" {
		t.Errorf("published %v", got)
	}
	apitest.WantProblem(t, "unknown", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
		"/publish-event/toto"), 404)
	apitest.WantProblem(t, "event name in different letter case",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/publish-event/Reload"), 404)
	apitest.WantProblem(t, "private event, external caller",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/publish-event/inside",
			"X-Forwarded-For: 10.0.0.1"), 404)
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.InternalPeer, "POST",
		"/publish-event/inside"); w.Code != 204 {
		t.Errorf("private, from inside: %d", w.Code)
	}
	for preference, want := range map[string]int{
		"return=representation": 200, `RETURN="representation"; x=1`: 200, "respond-async, return=representation": 200,
		"return=minimal": 204, "representation": 204,
	} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/publish-event/reload",
			"Prefer: "+preference)
		if w.Code != want {
			t.Errorf("Prefer: %s: %d, want %d", preference, w.Code, want)
		}
		if report := `[{"Function":"f","Replica":"fn-f-0","Status":200,"Tries":2,"Error":"","DurationMs":12},{"Function":"f","Replica":"fn-f-1","Status":0,"Tries":1,"Error":"connection refused","DurationMs":0}]`; want == 200 && w.Body.String() != report {
			t.Errorf("report %s", w.Body)
		}
	}
	r := httptest.NewRequest("POST", "/publish-event/reload", strings.NewReader(strings.Repeat("x", 1001)))
	r.RemoteAddr = apitest.ExternalPeer
	w := httptest.NewRecorder()
	before := fx.publishCalls
	fx.API.PublicHandler().ServeHTTP(w, r)
	if p := apitest.WantProblem(t, "a large body", w, 413); !strings.Contains(fmt.Sprint(p["detail"]),
		"(EDGE_EVENT_MAX_BODY_BYTES)") {
		t.Errorf("the setting is not named: %v", p)
	}
	if fx.publishCalls != before {
		t.Error("a body over the limit was published")
	}
	fx.publishErr = errors.New("stopping")
	apitest.WantProblem(t, "stopping", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
		"/publish-event/reload"), 503)
	fx.FunctionTable.NotSynced = true
	apitest.WantProblem(t, "function table not synced",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/publish-event/reload"), 503)
}

// publishAndLeave sends an event whose publisher has already disconnected, and reports whether the handler aborted.
func (f *eventsFixture) publishAndLeave(t *testing.T, protoMajor int, body io.Reader) (hasAborted bool) {
	ctx, leave := context.WithCancel(t.Context())
	leave()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/publish-event/reload", body)
	r.RemoteAddr = apitest.ExternalPeer
	r.ProtoMajor = protoMajor
	defer func() { hasAborted = recover() != nil }()
	f.API.PublicHandler().ServeHTTP(httptest.NewRecorder(), r)
	return false
}

func TestHTTP2PublisherThatLeavesFreesItsStreamButNotItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newEventsFixture(t)
		delivered := make(chan struct{})
		fx.onPublish = func() { <-delivered }
		if !fx.publishAndLeave(t, 2, strings.NewReader("body")) {
			t.Error("the handler has returned normally, want it to abort")
		}
		synctest.Wait()
		if got := fx.budget.InFlight(); got != 1 {
			t.Errorf("%d reservations during the delivery, want 1", got)
		}
		close(delivered)
		synctest.Wait()
		if got := fx.budget.InFlight(); got != 0 {
			t.Errorf("%d reservations after the delivery, want 0", got)
		}
		if len(fx.published) != 1 {
			t.Errorf("%d events were delivered, want 1", len(fx.published))
		}
	})
}

func TestPublisherThatLeavesDuringItsBodyReturnsItsReservation(t *testing.T) {
	t.Parallel()
	fx := newEventsFixture(t)
	if !fx.publishAndLeave(t, 1, iotest.ErrReader(io.ErrUnexpectedEOF)) {
		t.Error("the handler has returned normally, want it to abort")
	}
	if got := fx.budget.InFlight(); got != 0 || fx.publishCalls != 0 {
		t.Errorf("%d reservations and %d deliveries, want none", got, fx.publishCalls)
	}
}
