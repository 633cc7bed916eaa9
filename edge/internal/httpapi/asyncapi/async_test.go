package asyncapi_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeEnqueueError implements httpapi.EnqueueError.
type fakeEnqueueError struct {
	code           wire.Code
	outcomeUnknown bool
}

func (e fakeEnqueueError) Error() string        { return "made up" }
func (e fakeEnqueueError) ID() string           { return apitest.CallID }
func (e fakeEnqueueError) Code() wire.Code      { return e.code }
func (e fakeEnqueueError) OutcomeUnknown() bool { return e.outcomeUnknown }

// callIDHeader reads the call ID header with its exact capitalization, which older clients rely on.
func callIDHeader(w *httptest.ResponseRecorder) string {
	return strings.Join(map[string][]string(w.Header())[storedrequest.HeaderCallID], ",")
}

func TestAsyncCallIsStoredUnchanged(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"} {
		r := httptest.NewRequest(method, "/ASYNC-function/fibonacci/a%2Fb/?x=%20", strings.NewReader("the body"))
		r.RemoteAddr = apitest.ExternalPeer
		r.Header.Set("Accept", "text/x")
		r.Header.Set("Slimfaas-Element-Id", "forged")
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		if w.Code != http.StatusAccepted {
			t.Fatalf("%s: status = %d, want 202; body: %s", method, w.Code, w.Body)
		}
		if got := callIDHeader(w); got != apitest.CallID {
			t.Fatalf("%s: call ID = %q, want %q", method, got, apitest.CallID)
		}
		if w.Body.Len() != 0 {
			t.Fatalf("%s: body = %q, want none", method, w.Body)
		}
		if got := w.Header().Get("Cache-Control"); got != "no-store" {
			t.Errorf("%s: Cache-Control = %q, want no-store", method, got)
		}
		got := fx.EnqueuedRequests[len(fx.EnqueuedRequests)-1]
		if got.GetMethod() != method || got.GetPath() != "/a%2Fb/" || got.GetQuery() != "x=%20" ||
			string(got.GetBody()) != "the body" {
			t.Errorf("%s: stored %v", method, got)
		}
		headers := map[string]string{}
		for _, h := range got.GetHeaders() {
			headers[h.GetName()] = strings.Join(h.GetValues(), "|")
		}
		if headers["Accept"] != "text/x" || headers["X-Forwarded-For"] != "203.0.113.5" ||
			headers["Slimfaas-Element-Id"] != "" {
			t.Errorf("%s: headers %v", method, headers)
		}
	}
}

func TestAsyncCallsUseSyncAccessRules(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	for target, want := range map[string]int{
		"/async-function/fibonacci/x": 202, "/async-function/fibonacci": 202, "/async-function/fibonacci/private": 404,
		"/async-function/fibonacci//PRIVATE/x": 404,
		"/async-function/fibonacci/%61dmin":    404, "/async-function/secret/x": 404, "/async-function/wrong": 404,
	} {
		if got := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", target); got.Code != want {
			t.Errorf("%s from outside: %d, want %d", target, got.Code, want)
		}
	}
	if got := apitest.DoRequest(fx.API.PublicHandler(), apitest.InternalPeer, "POST",
		"/async-function/secret/x"); got.Code != 202 {
		t.Errorf("from inside: %d", got.Code)
	}
}

func TestAcceptErrorsReportOutcome(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err            error
		status         int
		outcome        string
		wantRetryAfter bool
	}{
		"none":                        {fakeEnqueueError{wire.Code_CODE_UNAVAILABLE, false}, 503, "none", true},
		"unknown":                     {fakeEnqueueError{wire.Code_CODE_UNKNOWN, true}, 503, "unknown", true},
		"internal error in the queue": {fakeEnqueueError{wire.Code_CODE_INTERNAL, true}, 503, "unknown", true},
		"full":                        {fakeEnqueueError{wire.Code_CODE_FULL, false}, 429, "none", true},
		"too large":                   {fakeEnqueueError{wire.Code_CODE_TOO_LARGE, false}, 413, "none", false},
		"name is held":                {fakeEnqueueError{wire.Code_CODE_STALE, false}, 409, "none", false},
		"rejected as invalid":         {fakeEnqueueError{wire.Code_CODE_INVALID, false}, 500, "none", false},
	} {
		fx := apitest.NewAsyncFixture(t)
		fx.EnqueueErr = c.err
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci")
		p := apitest.WantProblem(t, name, w, c.status)
		if p["outcome"] != c.outcome || w.Header().Get("Outcome") != c.outcome ||
			(w.Header().Get("Retry-After") != "") != c.wantRetryAfter {
			t.Errorf("%s: outcome %v, headers %v", name, p["outcome"], w.Header())
		}
		if id := callIDHeader(w); (c.outcome == "unknown") != (id == apitest.CallID) {
			t.Errorf("%s: call ID = %q with the outcome %s, want one exactly if the outcome is unknown", name, id, c.outcome)
		}
	}
	fx := apitest.NewAsyncFixture(t)
	fx.EnqueueErr = io.ErrUnexpectedEOF
	apitest.WantProblem(t, "error that is not an AcceptError",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci"), 500)
}

func TestAsyncOptionHeadersAreParsed(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci",
		"Idempotency-Key: order 17", "SlimFaas-Delay: 90s", "slimfaas-max-age: 3600", "SlimFaas-Keep-Result: 1h30m")
	want := storedrequest.CallOptions{
		Delay:          90 * time.Second,
		MaxAge:         time.Hour,
		ResultTTL:      90 * time.Minute,
		IdempotencyKey: "order 17",
		Attributes:     "\n\x01/", // a wire.CallAttributes with the path
	}
	// TestCallerKindAndIDAreSentToQueue checks these fields.
	fx.LastOptions.CallerKind = 0
	fx.LastOptions.Caller = storedrequest.CallerID{}
	// The credentials follow the path. TestKeptResultGoesOnlyToItsCredentials checks them.
	fx.LastOptions.Attributes = fx.LastOptions.Attributes[:len(want.Attributes)]
	if w.Code != 202 || fx.LastOptions != want {
		t.Errorf("%d, options %+v", w.Code, fx.LastOptions)
	}
	for _, h := range fx.EnqueuedRequests[0].GetHeaders() { // only Idempotency-Key is forwarded to the function
		if strings.HasPrefix(strings.ToLower(h.GetName()), "slimfaas-") {
			t.Errorf("the function would get %s", h.GetName())
		}
	}
	apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci")
	fx.LastOptions.CallerKind = 0
	fx.LastOptions.Caller = storedrequest.CallerID{}
	if fx.LastOptions != (storedrequest.CallOptions{Attributes: want.Attributes}) {
		t.Errorf("nothing asked for: %+v", fx.LastOptions)
	}
	enqueuedBefore := len(fx.EnqueuedRequests)
	for _, invalidHeader := range []string{
		"Idempotency-Key: ", "Idempotency-Key: " + strings.Repeat("k", 201), "Idempotency-Key: a\r\nIdempotency-Key: b",
		"SlimFaas-Delay: soon", "SlimFaas-Delay: -1s", "SlimFaas-Delay: 721h", "SlimFaas-Max-Age: 0",
		"SlimFaas-Max-Age: 8761h",
		"SlimFaas-Keep-Result: 0s", "SlimFaas-Keep-Result: 169h", "SlimFaas-Delay: 1s\r\nSlimFaas-Delay: 2s",
	} {
		name, _, _ := strings.Cut(invalidHeader, ":")
		p := apitest.WantProblem(t, invalidHeader,
			apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci", invalidHeader),
			400)
		if detail, _ := p["detail"].(string); !strings.Contains(detail, name) {
			t.Errorf("%s is not named: %v", name, p["detail"])
		}
	}
	if len(fx.EnqueuedRequests) != enqueuedBefore {
		t.Error("something was enqueued")
	}
	fx.EnqueueErr = fakeEnqueueError{code: wire.Code_CODE_CONFLICT}
	if p := apitest.WantProblem(t, "key reused",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci",
			"Idempotency-Key: k"), 422); p["outcome"] != "none" {
		t.Errorf("key reused: outcome = %v, want none", p["outcome"])
	}
	fx.EnqueueErr = fakeEnqueueError{code: wire.Code_CODE_FULL}
	w = apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci",
		"Idempotency-Key: k")
	fullProblem := apitest.WantProblem(t, "queue full, with an idempotency key", w, 429)
	if detail := fullProblem["detail"].(string); !strings.Contains(detail, "Idempotency-Key") {
		t.Errorf("queue full: detail = %q, want it to mention Idempotency-Key", detail)
	}
	if w.Header().Get("Retry-After") == "" {
		t.Errorf("queue full: header = %v, want Retry-After", w.Header())
	}
}

func TestCancel(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	cancel := func(peer string) *httptest.ResponseRecorder {
		return apitest.DoRequest(fx.API.PublicHandler(), peer, "DELETE", "/async-calls/"+apitest.CallID)
	}
	apitest.WantProblem(t, "unknown", cancel(apitest.ExternalPeer), 404)
	apitest.WantProblem(t, "malformed call ID", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "DELETE",
		"/async-calls/17"), 404)
	fx.StoredCall = &wire.Call{Function: "secret"}
	apitest.WantProblem(t, "external caller, private function", cancel(apitest.ExternalPeer), 404)
	if len(fx.SubmittedOps) != 0 {
		t.Fatal("the queue was asked to cancel what the caller may not see")
	}
	fx.StoredCall.Function = "fibonacci"
	if w := cancel(apitest.ExternalPeer); w.Code != 204 {
		t.Errorf("cancelling a public call: status = %d, want 204", w.Code)
	}
	if len(fx.SubmittedOps) != 1 || fx.SubmittedOps[0].GetCancel() == nil {
		t.Errorf("cancelling a public call submitted %v, want one Cancel", fx.SubmittedOps)
	}
	for code, status := range map[wire.Code]int{
		wire.Code_CODE_CONFLICT: 409, wire.Code_CODE_NOT_FOUND: 404, wire.Code_CODE_INVALID: 500,
	} {
		fx.SubmitOpResult = &wire.OpResult{Code: code}
		apitest.WantProblem(t, code.String(), cancel(apitest.ExternalPeer), status)
	}
	fx.SubmitOpErr = errors.New("gone")
	apitest.WantProblem(t, "not confirmed", cancel(apitest.ExternalPeer), 503)
	fx.GetCallErr = errors.New("gone")
	apitest.WantProblem(t, "queue unavailable", cancel(apitest.ExternalPeer), 503)
}

func TestResult(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	result := func(peer string) *httptest.ResponseRecorder {
		return apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/async-calls/"+apitest.CallID+"/result")
	}
	apitest.WantProblem(t, "unknown", result(apitest.ExternalPeer), 404)
	fx.StoredCall = &wire.Call{Function: "fibonacci", State: wire.CallState_CALL_STATE_RUNNING}
	apitest.WantProblem(t, "call still running", result(apitest.ExternalPeer), 409)
	fx.StoredCall.State = wire.CallState_CALL_STATE_SUCCEEDED
	fx.StoredCall.FinishedUnixMs = 1
	apitest.WantProblem(t, "response not stored", result(apitest.ExternalPeer), 404)
	fx.StoredResponse = &wire.StoredAnswer{
		Status:  203,
		Headers: []*wire.Header{{Name: "X-A", Values: []string{"1", "2"}}},
		Body:    []byte("hello"),
	}
	w := result(apitest.ExternalPeer)
	if w.Code != 203 {
		t.Errorf("result: status = %d, want 203; body: %s", w.Code, w.Body)
	}
	if want := "hello"; w.Body.String() != want {
		t.Errorf("result: body = %s, want %s", w.Body, want)
	}
	if got := strings.Join(w.Header()["X-A"], ","); got != "1,2" {
		t.Errorf("result: X-A = %q, want 1,2", got)
	}
	if got := w.Header()["Content-Type"]; len(got) != 0 {
		t.Errorf("result: Content-Type = %q, want none", got)
	}
	fx.StoredResponse.Headers = []*wire.Header{{Name: "Content-Security-Policy", Values: []string{"script-src *"}}}
	w = apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/async-calls/"+apitest.CallID+"/result")
	if policies := w.Header()["Content-Security-Policy"]; len(policies) != 2 ||
		!strings.HasPrefix(policies[1], "sandbox") || strings.Contains(policies[1], "same-origin") {
		t.Errorf("a page in a result runs in the origin of the internal port: %q", policies)
	}
	fx.StoredResponse.Status = 204
	if w := result(apitest.ExternalPeer); w.Code != 204 || w.Body.Len() != 0 {
		t.Errorf("result of a 204 response = %d %q, want 204 without a body", w.Code, w.Body)
	}
	fx.StoredResponse = &wire.StoredAnswer{Status: 200, Omitted: "it was larger"}
	if p := apitest.WantProblem(t, "omitted", result(apitest.ExternalPeer), 404); !strings.Contains(p["detail"].(string),
		"it was larger") {
		t.Errorf("omitted result: detail = %q, want it to give the reason, it was larger", p["detail"])
	}
	fx.StoredCall.Function = "secret"
	apitest.WantProblem(t, "external caller, private function", result(apitest.ExternalPeer), 404)
	fx.GetCallErr = errors.New("gone")
	apitest.WantProblem(t, "queue unavailable", result(apitest.ExternalPeer), 503)
}

func TestAsyncBodiesAreBounded(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	send := func(size int, chunked bool) *httptest.ResponseRecorder {
		r := httptest.NewRequest("POST", "/async-function/fibonacci", io.LimitReader(endlessReader{}, int64(size)))
		r.RemoteAddr = apitest.ExternalPeer
		r.ContentLength = int64(size)
		if chunked {
			r.ContentLength = -1
		}
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		return w
	}
	for _, chunked := range []bool{false, true} {
		if w := send(1<<20, chunked); w.Code != 202 || fx.StreamedBytes != 0 ||
			len(fx.EnqueuedRequests[len(fx.EnqueuedRequests)-1].GetBody()) != 1<<20 {
			t.Errorf("1 MiB, chunked %v: %d %s, %d streamed", chunked, w.Code, w.Body, fx.StreamedBytes)
		}
		for _, size := range []int{1<<20 + 1, apitest.MaxAsyncBody} {
			if w := send(size, chunked); w.Code != 202 || callIDHeader(w) != apitest.CallID || fx.StreamedBytes != int64(size) ||
				len(fx.EnqueuedRequests[len(fx.EnqueuedRequests)-1].GetBody()) != 0 {
				t.Errorf("%d bytes, chunked %v: %d %s, %d streamed", size, chunked, w.Code, w.Body, fx.StreamedBytes)
			}
			fx.StreamedBytes = 0
		}
		w := send(apitest.MaxAsyncBody+1, chunked)
		if p := apitest.WantProblem(t, "one byte over the limit", w, 413); !strings.Contains(fmt.Sprint(p["detail"]),
			"(EDGE_MAX_ASYNC_BODY)") {
			t.Errorf("the setting is not named: %v", p)
		}
		if w.Header().Get("Connection") != "close" {
			t.Error("the rest of the body would be read")
		}
	}
}

// Errors for a streamed body are reported like those for a small one, and the rest of the body is not read.
func TestLargeBodyErrorsAreReported(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	send := func(body io.Reader) *httptest.ResponseRecorder {
		r := httptest.NewRequest("POST", "/async-function/fibonacci", body)
		r.RemoteAddr = apitest.ExternalPeer
		r.ContentLength = 2 << 20
		w := httptest.NewRecorder()
		fx.API.PublicHandler().ServeHTTP(w, r)
		return w
	}
	twoMiB := func() io.Reader { return io.LimitReader(endlessReader{}, 2<<20) }
	for _, c := range []struct {
		fakeEnqueueError
		status  int
		outcome string
	}{
		{fakeEnqueueError{wire.Code_CODE_FULL, false}, 429, "none"},
		{fakeEnqueueError{wire.Code_CODE_UNAVAILABLE, false}, 503, "none"},
		{fakeEnqueueError{wire.Code_CODE_UNKNOWN, true}, 503, "unknown"},
	} {
		fx.EnqueueErr = c.fakeEnqueueError
		w := send(twoMiB())
		if p := apitest.WantProblem(t, "refused", w, c.status); p["outcome"] != c.outcome {
			t.Errorf("upload refused with %v: outcome = %v, want %s", c.fakeEnqueueError, p["outcome"], c.outcome)
		}
		if w.Header().Get("Retry-After") == "" {
			t.Errorf("upload refused with %v: header = %v, want Retry-After", c.fakeEnqueueError, w.Header())
		}
		if got := w.Header().Get("Connection"); got != "close" {
			t.Errorf("upload refused with %v: Connection = %q, want close", c.fakeEnqueueError, got)
		}
	}
	fx.EnqueueErr = nil
	apitest.WantProblem(t, "body ends prematurely",
		send(io.MultiReader(strings.NewReader("begin"), iotest.ErrReader(io.ErrUnexpectedEOF))), 400)

	release, entered := make(chan struct{}), make(chan struct{}, 2)
	fx.OnEnqueue = func() {
		entered <- struct{}{}
		<-release
	}
	var uploads sync.WaitGroup
	for range 2 {
		uploads.Go(func() {
			if w := send(twoMiB()); w.Code != 202 {
				t.Errorf("upload within the limit: status = %d, want 202; body: %s", w.Code, w.Body)
			}
		})
		<-entered
	}
	w := send(iotest.ErrReader(errors.New("nobody is to read this")))
	if p := apitest.WantProblem(t, "upload over the limit of two", w, 503); p["outcome"] != "none" {
		t.Errorf("upload over the limit: outcome = %v, want none", p["outcome"])
	}
	if w.Header().Get("Retry-After") == "" {
		t.Errorf("upload over the limit: header = %v, want Retry-After", w.Header())
	}
	if got := w.Header().Get("Connection"); got != "close" {
		t.Errorf("upload over the limit: Connection = %q, want close", got)
	}
	close(release)
	uploads.Wait()
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) { return len(p), nil }

func TestAsyncBudgetLimitsConcurrentSubmissions(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	release, entered := make(chan struct{}), make(chan struct{}, 4)
	fx.OnEnqueue = func() {
		entered <- struct{}{}
		<-release
	}
	var calls sync.WaitGroup
	for range 4 {
		calls.Go(func() {
			if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
				"/async-function/fibonacci"); w.Code != 202 {
				t.Errorf("submission within the limit: status = %d, want 202; body: %s", w.Code, w.Body)
			}
		})
		<-entered
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/async-function/fibonacci")
	if p := apitest.WantProblem(t, "submission over the limit of four", w, 429); p["outcome"] != "none" {
		t.Errorf("submission over the limit: outcome = %v, want none", p["outcome"])
	}
	if w.Header().Get("Retry-After") == "" {
		t.Errorf("submission over the limit: header = %v, want Retry-After", w.Header())
	}
	close(release)
	calls.Wait()
	fx.OnEnqueue = nil
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
		"/async-function/fibonacci"); w.Code != 202 {
		t.Errorf("afterwards: %d", w.Code)
	}
}

func TestCallback(t *testing.T) {
	t.Parallel()
	const path = "/async-function-callback/fibonacci/" + apitest.CallID
	fx := apitest.NewAsyncFixture(t)
	for status, want := range map[string]bool{
		"success": true, "Success": true, "SUCCESS": true, "error": false, "anything": false,
	} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", path+"/"+status)
		c := fx.SubmittedOps[len(fx.SubmittedOps)-1].GetCallback()
		if w.Code != 200 {
			t.Errorf("callback %s: status = %d, want 200; body: %s", status, w.Code, w.Body)
		}
		if w.Body.Len() != 0 {
			t.Errorf("callback %s: body = %.100q, want none", status, w.Body)
		}
		if c.GetSuccess() != want {
			t.Errorf("callback %s: submitted Success = %t, want %t", status, c.GetSuccess(), want)
		}
		if c.GetFunction() != "fibonacci" {
			t.Errorf("callback %s: submitted Function = %q, want fibonacci", status, c.GetFunction())
		}
		if id := callid.ID(c.GetId()).String(); id != apitest.CallID {
			t.Errorf("callback %s: submitted ID = %s, want %s", status, id, apitest.CallID)
		}
	}
	for _, code := range []wire.Code{wire.Code_CODE_NOT_FOUND, wire.Code_CODE_STALE, wire.Code_CODE_CONFLICT} {
		fx.SubmitOpResult = &wire.OpResult{Code: code}
		if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", path+"/success"); w.Code != 200 {
			t.Errorf("callback that the queue refuses with %v: status = %d, want 200", code, w.Code)
		}
	}
	fx.SubmitOpResult = &wire.OpResult{Code: wire.Code_CODE_UNAVAILABLE}
	apitest.WantProblem(t, "queue refuses", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
		path+"/success"), 503)
	for err, want := range map[error]int{
		errors.New("gone"): 503, queueclient.ErrOutcomeUnknown: 503, queueclient.ErrNotFoundOnRetry: 200,
	} {
		fx.SubmitOpErr = err
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", path+"/success")
		if want == 503 {
			apitest.WantProblem(t, err.Error(), w, want)
		} else if w.Code != want {
			t.Errorf("callback that ends with %q: status = %d, want %d", err, w.Code, want)
		}
	}
	opsBefore := len(fx.SubmittedOps)
	apitest.WantProblem(t, "malformed call ID",
		apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST",
			"/async-function-callback/fibonacci/1/success"), 400)
	apitest.WantProblem(t, "wrong method", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
		path+"/success"), 405)
	if len(fx.SubmittedOps) != opsBefore {
		t.Error("a refused callback was sent to the queue")
	}
}

func TestAsyncCallStatus(t *testing.T) {
	t.Parallel()
	fx := apitest.NewAsyncFixture(t)
	get := func(peer, query string) *httptest.ResponseRecorder {
		return apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/async-calls/"+apitest.CallID+query)
	}
	apitest.WantProblem(t, "unknown", get(apitest.ExternalPeer, ""), 404)
	apitest.WantProblem(t, "malformed call ID", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
		"/async-calls/17"), 404)

	at := time.Date(2026, 2, 3, 4, 5, 6, 7_000_000, time.UTC).UnixMilli()
	fx.StoredCall = &wire.Call{
		Function:       "fibonacci",
		State:          wire.CallState_CALL_STATE_AWAITING,
		Tries:          1,
		MaxTries:       4,
		EnqueuedUnixMs: at,
		StartedUnixMs:  at + 1000,
	}
	w := get(apitest.ExternalPeer, "")
	want := `{"Id":"` + apitest.CallID +
		`","Function":"fibonacci","State":"Running","Tries":1,"MaxTries":4,"EnqueuedAt":"2026-02-03T04:05:06.007Z","StartedAt":"2026-02-03T04:05:07.007Z","NextTryAt":null,"FinishedAt":null,"LastStatus":null,"LastError":null}`
	if w.Code != 200 || w.Body.String() != want {
		t.Errorf("%d\n%s\nwant\n%s", w.Code, w.Body, want)
	}
	for state, name := range map[wire.CallState]string{
		wire.CallState_CALL_STATE_QUEUED: "Queued", wire.CallState_CALL_STATE_RUNNING: "Running",
		wire.CallState_CALL_STATE_WAITING:   "Waiting",
		wire.CallState_CALL_STATE_SUCCEEDED: "Succeeded", wire.CallState_CALL_STATE_DEAD: "Dead",
		wire.CallState_CALL_STATE_CANCELLED: "Cancelled",
	} {
		fx.StoredCall.State = state
		fx.StoredCall.LastStatus = 503
		fx.StoredCall.LastError = "status 503"
		fx.StoredCall.NextTryUnixMs = at
		fx.StoredCall.FinishedUnixMs = at
		var got map[string]any
		if err := json.Unmarshal(get(apitest.ExternalPeer, "").Body.Bytes(), &got); err != nil {
			t.Errorf("decoding the status of a call in %v: %v, want no error", state, err)
		}
		if got["State"] != name {
			t.Errorf("call in %v: State = %v, want %s", state, got["State"], name)
		}
		if got["LastStatus"] != 503.0 || got["LastError"] != "status 503" {
			t.Errorf("call in %v = %v, want 503 as LastStatus and in LastError", state, got)
		}
		if got["NextTryAt"] == nil || got["FinishedAt"] == nil {
			t.Errorf("call in %v = %v, want NextTryAt and FinishedAt", state, got)
		}
	}
	for query, want := range map[string]uint64{
		"": 0, "?wait=30s": 30_000, "?wait=500ms": 500, "?wait=7": 7000, "?wait=5m": 60_000, "?wait=0": 0,
	} {
		if got := get(apitest.ExternalPeer, query); got.Code != 200 || fx.LastGetCall.GetWaitMs() != want {
			t.Errorf("%q: %d, waits %d ms, want %d", query, got.Code, fx.LastGetCall.GetWaitMs(), want)
		}
	}
	for _, query := range []string{"?wait=soon", "?wait=-1s", "?wait=%zz"} {
		apitest.WantProblem(t, query, get(apitest.ExternalPeer, query), 400)
	}
	fx.StoredCall.Function = "secret"
	apitest.WantProblem(t, "external caller, private function", get(apitest.ExternalPeer, ""), 404)
	if got := get(apitest.InternalPeer, ""); got.Code != 200 {
		t.Errorf("of a private function, from inside: %d", got.Code)
	}
	fx.StoredCall.Function = "forgotten"
	apitest.WantProblem(t, "external caller, deleted function", get(apitest.ExternalPeer, ""), 404)
	fx.GetCallErr = errors.New("gone")
	apitest.WantProblem(t, "queue unavailable", get(apitest.ExternalPeer, ""), 503)
}
