package httpapi_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/operatorapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const navigationHeader = "Sec-Fetch-Mode: navigate"

func TestOnlyNavigationsGetErrorPages(t *testing.T) {
	t.Parallel()
	const browserAccept = "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
	fx := apitest.NewFixture(t)
	for name, c := range map[string]struct {
		method  string
		headers []string
		page    bool
	}{
		"navigation":                 {"GET", []string{navigationHeader, browserAccept}, true},
		"form":                       {"POST", []string{navigationHeader, browserAccept, "Origin: http://e"}, true},
		"navigation over plain HTTP": {"GET", []string{"Upgrade-Insecure-Requests: 1", browserAccept}, true},
		"fetch": {"GET", []string{
			"Sec-Fetch-Mode: cors", "Upgrade-Insecure-Requests: 1", browserAccept,
		}, false},
		"fetch over plain HTTP": {"GET", []string{"User-Agent: Mozilla/5.0", browserAccept}, false},
		"curl":                  {"GET", []string{"Accept: */*"}, false},
		"HttpURLConnection": {"GET", []string{
			"Accept: text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2",
		}, false},
	} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, c.method, "/function/nothing/", c.headers...)
		want := problem.ContentType
		if c.page {
			want = "text/html; charset=utf-8"
		}
		if w.Code != http.StatusNotFound || w.Header().Get("Content-Type") != want ||
			strings.HasPrefix(w.Body.String(), "<!doctype") != c.page {
			t.Errorf("%s: got %d %v %s, want 404 as %s", name, w.Code, w.Header(), w.Body, want)
		}
		if !strings.Contains(strings.Join(w.Header()["Vary"], ","), "Sec-Fetch-Mode") {
			t.Errorf("%s: Vary = %q", name, w.Header()["Vary"])
		}
	}
}

func TestErrorPageEscapesTextAndKeepsHeaders(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		problem.Write(w, problem.Problem{
			Status:     503,
			Type:       "<x>type",
			Title:      "<x>title",
			Detail:     "<x>detail",
			RetryAfter: 3 * time.Second,
		})
	})
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/function/fibonacci/", navigationHeader)
	if w.Code != 503 {
		t.Errorf("error page: status = %d, want 503; body: %s", w.Code, w.Body)
	}
	for name, want := range map[string]string{
		"Retry-After":      "3",
		"WWW-Authenticate": "Bearer",
		"Cache-Control":    "no-store",
		"Refresh":          "",
	} {
		if got := w.Header().Get(name); got != want {
			t.Errorf("error page: %s = %q, want %q", name, got, want)
		}
	}
	for _, text := range []string{"type", "title", "detail"} {
		if page := w.Body.String(); strings.Contains(page, "<x>") || !strings.Contains(page, "&lt;x&gt;"+text) {
			t.Errorf("the %s is missing or not escaped:\n%s", text, page)
		}
	}
}

func TestErrorPagesReplaceErrorsOfQueueButNotOfFunctions(t *testing.T) {
	t.Parallel()
	const problemJSON = `{"type":"urn:slimfaas:invalid","title":"Malformed","status":400,"detail":"limit is a number"}`
	fx := apitest.NewFixture(t)
	fx.API.Handle(route.Function, func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
		w.Header().Set("Content-Type", problem.ContentType)
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, problemJSON)
	})
	queue := &refusingQueue{body: problemJSON}
	operatorapi.Register(fx.API, operatorapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
	h := fx.API.InternalHandler()
	if w := apitest.DoRequest(h, apitest.LoopbackPeer, "GET", "/dead-letters", navigationHeader); w.Code != 400 ||
		!strings.Contains(w.Body.String(), ">limit is a number</p>") {
		t.Errorf("an error of the queue for a browser: got %d %s", w.Code, w.Body)
	}
	if w := apitest.DoRequest(h, apitest.LoopbackPeer, "GET", "/dead-letters"); w.Body.String() != problemJSON {
		t.Errorf("an error of the queue for a program: got %s", w.Body)
	}
	queue.body = `"Invalid id."`
	if w := apitest.DoRequest(h, apitest.LoopbackPeer, "GET", "/dead-letters", navigationHeader); w.Code != 400 ||
		!strings.Contains(w.Body.String(), ">Invalid id.</p>") {
		t.Errorf("a JSON string of the queue for a browser: got %d %s", w.Code, w.Body)
	}
	if w := apitest.DoRequest(h, apitest.LoopbackPeer, "GET", "/function/fibonacci/",
		navigationHeader); w.Body.String() != problemJSON ||
		w.Header()["Vary"] != nil {
		t.Errorf("an error of a function: got %v %s", w.Header(), w.Body)
	}
}

// refusingQueue responds to every forwarded request with status 400 and body.
type refusingQueue struct {
	operatorapi.Queue
	body string
}

func (q *refusingQueue) ForwardOperatorRequest(context.Context, *wire.AskRequest) (*wire.AskResponse, error) {
	return &wire.AskResponse{
		Status: 400,
		Header: map[string]string{"Content-Type": problem.ContentType},
		Body:   []byte(q.body),
	}, nil
}
