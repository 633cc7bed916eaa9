package jobapi_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/jobapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// There is no warning if the route honors the key, or forwards it to the function.
func TestIgnoredIdempotencyKeyAddsWarning(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	var lastPut *wire.JobPut
	queue := &fakeQueue{
		changeJobs: func(_ context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
			result := &wire.OpResult{Code: wire.Code_CODE_OK, Id: make([]byte, 16)}
			lastPut = changes[0].GetPut()
			if lastPut != nil {
				result.Id = lastPut.GetSchedules()[0].GetId()
			}
			return []*wire.OpResult{result}, nil
		},
	}
	jobapi.Register(fx.API, jobapi.Routes{Queue: queue, Log: slog.New(slog.DiscardHandler)})
	send := func(method, path, body string, keys ...string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.Host = "e"
		r.RemoteAddr = apitest.LoopbackPeer
		r.Header = http.Header{"Content-Type": {"application/json"}}
		if len(keys) > 0 {
			r.Header["Idempotency-Key"] = keys
		}
		w := httptest.NewRecorder()
		fx.API.InternalHandler().ServeHTTP(w, r)
		return w
	}
	const schedule, id = `{"Schedule":"0 0 * * *"}`, "01890000-0000-7000-8000-000000000000"
	for _, c := range []struct{ method, path, body, warning string }{
		{"POST", "/function/fibonacci/compute", "", ""},
		{"POST", "/job/report", `{}`, ""},
		{"POST", "/job/report", `{"Arguments":["--dry-run"]}`, "Arguments"},
		{"POST", "/job-schedules/report", schedule, ""},
		{"POST", "/job-schedules/report", `{"Schedule":"0 0 * * *","Id":"1","Problem":"x"}`, ""},
		{"POST", "/job/report", `{"\"\r\n":1}`, "unknown field ???r?n was"},
		{"DELETE", "/job/report/" + id, "", "ignored"},
		{"DELETE", "/job-schedules/report/" + id, "", "ignored"},
		{"POST", "/wake-function/fibonacci", "", "ignored"},
		{"GET", "/status-functions", "", ""},
	} {
		w := send(c.method, c.path, c.body, "k")
		got := w.Header().Get("Warning")
		if w.Code >= 300 || (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
			t.Errorf("%s %s %s: %d with the warning %q, want %q", c.method, c.path, c.body, w.Code, got, c.warning)
		}
	}
	if w := send("POST", "/job-schedules/report", `{"Schedule":"0 0 * * *","tz":"UTC"}`); w.Code != http.StatusBadRequest {
		t.Errorf("status for a schedule with an unknown field = %d, want 400", w.Code)
	}
	if w := send("POST", "/wake-function/fibonacci", ""); w.Header().Get("Warning") != "" {
		t.Errorf("without a key there is the warning %s", w.Header().Get("Warning"))
	}

	firstResponse := send("POST", "/job-schedules/report", schedule, "k").Body.String()
	for _, c := range []struct {
		path, body string
		keys       []string
		wantSameID bool
	}{
		{"/job-schedules/report", ` {"Schedule" : "0 0 * * *"}`, []string{"k"}, true},
		{"/job-schedules/report", schedule, []string{"other"}, false},
		{"/job-schedules/another", schedule, []string{"k"}, false},
		{"/job-schedules/report", `{"Schedule":"0 0 * * *","Args":["1"]}`, []string{"k"}, false},
		{"/job-schedules/report", schedule, nil, false},
	} {
		w := send("POST", c.path, c.body, c.keys...)
		sentKeyToQueue := len(lastPut.GetKey()) == 16
		if w.Code != http.StatusCreated || (w.Body.String() == firstResponse) != c.wantSameID ||
			(len(c.keys) > 0) != sentKeyToQueue {
			t.Errorf("%s %s under %q: %d %s, and the first was %s", c.path, c.body, c.keys, w.Code, w.Body, firstResponse)
		}
	}
	w := send("POST", "/job-schedules/report", schedule, "a", "b")
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "Idempotency-Key must be a single") {
		t.Errorf("two keys: %d %s", w.Code, w.Body)
	}
}
