package httpapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/asyncapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxAsyncBody is the body limit of these tests, in bytes.
const maxAsyncBody = 3 << 20

// callID is the ID that the fake queue gives to every call.
const callID = "01990000-0000-7000-8000-00000000abcd"

// fakeEnqueueError implements httpapi.EnqueueError.
type fakeEnqueueError struct {
	code           wire.Code
	outcomeUnknown bool
}

func (e fakeEnqueueError) Error() string        { return "made up" }
func (e fakeEnqueueError) ID() string           { return callID }
func (e fakeEnqueueError) Code() wire.Code      { return e.code }
func (e fakeEnqueueError) OutcomeUnknown() bool { return e.outcomeUnknown }

// asyncFixture is an API with a fake queue.
type asyncFixture struct {
	*fixture
	enqueuedRequests  []*wire.StoredRequest
	lastOptions       message.CallOptions
	enqueuedFunctions []string
	enqueueErr        error
	onEnqueue         func() // if set, runs inside Enqueue and EnqueueStreamed
	submittedOps      []*wire.Op
	submitOpResult    *wire.OpResult
	submitOpErr       error
	lastGetCall       *wire.GetCallRequest
	storedCall        *wire.Call // returned by GetCall and GetResult
	getCallErr        error
	storedResponse    *wire.StoredAnswer // the function's response, returned by GetResult
	streamedBytes     int64              // bytes of the last large body
}

func newAsyncFixture(t *testing.T) *asyncFixture {
	t.Helper()
	fx := &asyncFixture{fixture: newFixture(t), submitOpResult: &wire.OpResult{Code: wire.Code_CODE_OK}}
	fx.api.MaxBodyBytes = 10 << 20
	asyncapi.Register(fx.api, asyncapi.Routes{
		MaxKeylessDelay: time.Hour,
		Enqueue: func(
			_ context.Context, function string, request *wire.StoredRequest, o message.CallOptions,
		) (string, error) {
			fx.lastOptions = o
			if fx.onEnqueue != nil {
				fx.onEnqueue()
				return callID, nil
			}
			if fx.enqueueErr != nil {
				return "", fx.enqueueErr
			}
			fx.enqueuedFunctions, fx.enqueuedRequests = append(fx.enqueuedFunctions,
				function), append(fx.enqueuedRequests, request)
			return callID, nil
		},
		EnqueueStreamed: func(
			_ context.Context, _ string, request *wire.StoredRequest, body *message.BodyStream, _ message.CallOptions,
		) (string, error) {
			if fx.onEnqueue != nil {
				fx.onEnqueue()
				return callID, nil
			}
			n, err := io.Copy(io.Discard, body)
			if err != nil {
				return "", fmt.Errorf("reading it: %w", err)
			}
			if fx.enqueueErr != nil {
				return "", fx.enqueueErr
			}
			fx.enqueuedRequests, fx.streamedBytes = append(fx.enqueuedRequests, request), n
			return callID, nil
		},
		SubmitOp: func(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
			fx.submittedOps = append(fx.submittedOps, op)
			return fx.submitOpResult, fx.submitOpErr
		},
		GetCall: func(_ context.Context, r *wire.GetCallRequest) (*wire.GetCallResponse, error) {
			fx.lastGetCall = r
			return &wire.GetCallResponse{Call: fx.storedCall}, fx.getCallErr
		},
		GetResult: func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error) {
			r := &wire.GetResultResponse{Call: fx.storedCall}
			if fx.storedResponse != nil {
				r.Answer, _ = proto.Marshal(fx.storedResponse)
			}
			return r, fx.getCallErr
		},
		SubmissionBudget: message.NewBudget(4, 8<<20, quota.Rule{Percent: 100}),
		LongPollSlots:    quota.NewPool("polls", 100, quota.Rule{Percent: 100}), UploadBudget: message.NewBudget(2, 0,
			quota.Rule{Percent: 100}), MaxBodyBytes: maxAsyncBody, Log: slog.New(slog.DiscardHandler),
	})
	return fx
}

// callIDHeader reads the call ID header with its exact capitalization, which older clients rely on.
func callIDHeader(w *httptest.ResponseRecorder) string {
	return strings.Join(map[string][]string(w.Header())[message.HeaderCallID], ",")
}

// wantProblem checks that w is a SlimFaas problem response with the given status, and returns its fields.
func wantProblem(t *testing.T, caseName string, w *httptest.ResponseRecorder, status int) map[string]any {
	t.Helper()
	var p map[string]any
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || w.Code != status ||
		w.Header().Get("Content-Type") != "application/problem+json" ||
		p["status"] != float64(status) || !strings.HasPrefix(p["type"].(string), "urn:slimfaas:") || p["detail"] == "" {
		t.Errorf("%s: status %d, want %d; %s %s", caseName, w.Code, status, w.Header().Get("Content-Type"), w.Body)
	}
	return p
}

func TestAsyncCallIsStoredUnchanged(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"} {
		r := httptest.NewRequest(method, "/ASYNC-function/fibonacci/a%2Fb/?x=%20", strings.NewReader("the body"))
		r.RemoteAddr = externalPeer
		r.Header.Set("Accept", "text/x")
		r.Header.Set("Slimfaas-Element-Id", "forged")
		w := httptest.NewRecorder()
		fx.api.PublicHandler().ServeHTTP(w, r)
		if w.Code != http.StatusAccepted || callIDHeader(w) != callID || w.Body.Len() != 0 {
			t.Fatalf("%s: %d %v %s", method, w.Code, w.Header(), w.Body)
		}
		got := fx.enqueuedRequests[len(fx.enqueuedRequests)-1]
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
	fx := newAsyncFixture(t)
	for target, want := range map[string]int{
		"/async-function/fibonacci/x": 202, "/async-function/fibonacci": 202, "/async-function/fibonacci/private": 404,
		"/async-function/fibonacci//PRIVATE/x": 404,
		"/async-function/fibonacci/%61dmin":    404, "/async-function/secret/x": 404, "/async-function/wrong": 404,
	} {
		if got := doRequest(fx.api.PublicHandler(), externalPeer, "POST", target); got.Code != want {
			t.Errorf("%s from outside: %d, want %d", target, got.Code, want)
		}
	}
	if got := doRequest(fx.api.PublicHandler(), internalPeer, "POST", "/async-function/secret/x"); got.Code != 202 {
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
		"rejected as invalid":         {fakeEnqueueError{wire.Code_CODE_INVALID, false}, 500, "none", false},
	} {
		fx := newAsyncFixture(t)
		fx.enqueueErr = c.err
		w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci")
		p := wantProblem(t, name, w, c.status)
		if p["outcome"] != c.outcome || w.Header().Get("Outcome") != c.outcome ||
			(w.Header().Get("Retry-After") != "") != c.wantRetryAfter {
			t.Errorf("%s: outcome %v, headers %v", name, p["outcome"], w.Header())
		}
		if id := callIDHeader(w); (c.outcome == "unknown") != (id == callID) {
			t.Errorf("%s: id %v", name, id)
		}
	}
	fx := newAsyncFixture(t)
	fx.enqueueErr = io.ErrUnexpectedEOF
	wantProblem(t, "error that is not an AcceptError",
		doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci"), 500)
}

func TestAsyncOptionHeadersAreParsed(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci",
		"Idempotency-Key: order 17", "SlimFaas-Delay: 90s", "slimfaas-max-age: 3600", "SlimFaas-Keep-Result: 1h30m")
	want := message.CallOptions{
		Delay: 90 * time.Second, MaxAge: time.Hour, ResultTTL: 90 * time.Minute, IdempotencyKey: "order 17",
		Attributes: "\n\x01/", // a wire.CallAttributes with the path
	}
	fx.lastOptions.CallerKind, fx.lastOptions.Caller = 0, message.CallerID{} // see TestCallerKindAndIDAreSentToQueue
	if w.Code != 202 || fx.lastOptions != want {
		t.Errorf("%d, options %+v", w.Code, fx.lastOptions)
	}
	for _, h := range fx.enqueuedRequests[0].GetHeaders() { // only Idempotency-Key is forwarded to the function
		if strings.HasPrefix(strings.ToLower(h.GetName()), "slimfaas-") {
			t.Errorf("the function would get %s", h.GetName())
		}
	}
	doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci")
	fx.lastOptions.CallerKind, fx.lastOptions.Caller = 0, message.CallerID{}
	if fx.lastOptions != (message.CallOptions{Attributes: want.Attributes}) {
		t.Errorf("nothing asked for: %+v", fx.lastOptions)
	}
	enqueuedBefore := len(fx.enqueuedRequests)
	for _, invalidHeader := range []string{
		"Idempotency-Key: ", "Idempotency-Key: " + strings.Repeat("k", 201), "Idempotency-Key: a\r\nIdempotency-Key: b",
		"SlimFaas-Delay: soon", "SlimFaas-Delay: -1s", "SlimFaas-Delay: 721h", "SlimFaas-Max-Age: 0",
		"SlimFaas-Max-Age: 8761h",
		"SlimFaas-Keep-Result: 0s", "SlimFaas-Keep-Result: 169h", "SlimFaas-Delay: 1s\r\nSlimFaas-Delay: 2s",
	} {
		name, _, _ := strings.Cut(invalidHeader, ":")
		p := wantProblem(t, invalidHeader,
			doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci", invalidHeader), 400)
		if detail, _ := p["detail"].(string); !strings.Contains(detail, name) {
			t.Errorf("%s is not named: %v", name, p["detail"])
		}
	}
	if len(fx.enqueuedRequests) != enqueuedBefore {
		t.Error("something was enqueued")
	}
	fx.enqueueErr = fakeEnqueueError{code: wire.Code_CODE_CONFLICT}
	if p := wantProblem(t, "key reused",
		doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci",
			"Idempotency-Key: k"), 422); p["outcome"] != "none" {
		t.Errorf("%v", p)
	}
	fx.enqueueErr = fakeEnqueueError{code: wire.Code_CODE_FULL}
	w = doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci", "Idempotency-Key: k")
	if p := wantProblem(t, "queue full, with an idempotency key",
		w, 429); !strings.Contains(p["detail"].(string), "Idempotency-Key") ||
		w.Header().Get("Retry-After") == "" {
		t.Errorf("%v %v", p, w.Header())
	}
}

func TestCancel(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	cancel := func(peer string) *httptest.ResponseRecorder {
		return doRequest(fx.api.PublicHandler(), peer, "DELETE", "/async-calls/"+callID)
	}
	wantProblem(t, "unknown", cancel(externalPeer), 404)
	wantProblem(t, "malformed call ID", doRequest(fx.api.PublicHandler(), externalPeer, "DELETE", "/async-calls/17"), 404)
	fx.storedCall = &wire.Call{Function: "secret"}
	wantProblem(t, "external caller, private function", cancel(externalPeer), 404)
	if len(fx.submittedOps) != 0 {
		t.Fatal("the queue was asked to cancel what the caller may not see")
	}
	fx.storedCall.Function = "fibonacci"
	if w := cancel(externalPeer); w.Code != 204 || len(fx.submittedOps) != 1 || fx.submittedOps[0].GetCancel() == nil {
		t.Errorf("%d, %v", w.Code, fx.submittedOps)
	}
	for code, status := range map[wire.Code]int{
		wire.Code_CODE_CONFLICT: 409, wire.Code_CODE_NOT_FOUND: 404, wire.Code_CODE_INVALID: 500,
	} {
		fx.submitOpResult = &wire.OpResult{Code: code}
		wantProblem(t, code.String(), cancel(externalPeer), status)
	}
	fx.submitOpErr = errors.New("gone")
	wantProblem(t, "not confirmed", cancel(externalPeer), 503)
	fx.getCallErr = errors.New("gone")
	wantProblem(t, "queue unavailable", cancel(externalPeer), 503)
}

func TestResult(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	result := func(peer string) *httptest.ResponseRecorder {
		return doRequest(fx.api.PublicHandler(), peer, "GET", "/async-calls/"+callID+"/result")
	}
	wantProblem(t, "unknown", result(externalPeer), 404)
	fx.storedCall = &wire.Call{Function: "fibonacci", State: wire.CallState_CALL_STATE_RUNNING}
	wantProblem(t, "call still running", result(externalPeer), 409)
	fx.storedCall.State, fx.storedCall.FinishedUnixMs = wire.CallState_CALL_STATE_SUCCEEDED, 1
	wantProblem(t, "response not stored", result(externalPeer), 404)
	fx.storedResponse = &wire.StoredAnswer{
		Status: 203, Headers: []*wire.Header{{Name: "X-A", Values: []string{"1", "2"}}}, Body: []byte("hello"),
	}
	w := result(externalPeer)
	if w.Code != 203 || w.Body.String() != "hello" || strings.Join(w.Header()["X-A"], ",") != "1,2" ||
		len(w.Header()["Content-Type"]) != 0 {
		t.Errorf("%d %v %q", w.Code, w.Header(), w.Body)
	}
	fx.storedResponse.Headers = []*wire.Header{{Name: "Content-Security-Policy", Values: []string{"script-src *"}}}
	w = doRequest(fx.api.InternalHandler(), loopbackPeer, "GET", "/async-calls/"+callID+"/result")
	if policies := w.Header()["Content-Security-Policy"]; len(policies) != 2 ||
		!strings.HasPrefix(policies[1], "sandbox") || strings.Contains(policies[1], "same-origin") {
		t.Errorf("a page in a result runs in the origin of the internal listener: %q", policies)
	}
	fx.storedResponse.Status = 204
	if w := result(externalPeer); w.Code != 204 || w.Body.Len() != 0 {
		t.Errorf("%d %q", w.Code, w.Body)
	}
	fx.storedResponse = &wire.StoredAnswer{Status: 200, Omitted: "it was larger"}
	if p := wantProblem(t, "omitted", result(externalPeer), 404); !strings.Contains(p["detail"].(string),
		"it was larger") {
		t.Errorf("%v", p)
	}
	fx.storedCall.Function = "secret"
	wantProblem(t, "external caller, private function", result(externalPeer), 404)
	fx.getCallErr = errors.New("gone")
	wantProblem(t, "queue unavailable", result(externalPeer), 503)
}

func TestAsyncBodiesAreBounded(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	send := func(size int, chunked bool) *httptest.ResponseRecorder {
		r := httptest.NewRequest("POST", "/async-function/fibonacci", io.LimitReader(endlessReader{}, int64(size)))
		r.RemoteAddr = externalPeer
		r.ContentLength = int64(size)
		if chunked {
			r.ContentLength = -1
		}
		w := httptest.NewRecorder()
		fx.api.PublicHandler().ServeHTTP(w, r)
		return w
	}
	for _, chunked := range []bool{false, true} {
		if w := send(1<<20, chunked); w.Code != 202 || fx.streamedBytes != 0 ||
			len(fx.enqueuedRequests[len(fx.enqueuedRequests)-1].GetBody()) != 1<<20 {
			t.Errorf("1 MiB, chunked %v: %d %s, %d streamed", chunked, w.Code, w.Body, fx.streamedBytes)
		}
		for _, size := range []int{1<<20 + 1, maxAsyncBody} {
			if w := send(size, chunked); w.Code != 202 || callIDHeader(w) != callID || fx.streamedBytes != int64(size) ||
				len(fx.enqueuedRequests[len(fx.enqueuedRequests)-1].GetBody()) != 0 {
				t.Errorf("%d bytes, chunked %v: %d %s, %d streamed", size, chunked, w.Code, w.Body, fx.streamedBytes)
			}
			fx.streamedBytes = 0
		}
		w := send(maxAsyncBody+1, chunked)
		if p := wantProblem(t, "one byte over the limit", w, 413); !strings.Contains(fmt.Sprint(p["detail"]),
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
	fx := newAsyncFixture(t)
	send := func(body io.Reader) *httptest.ResponseRecorder {
		r := httptest.NewRequest("POST", "/async-function/fibonacci", body)
		r.RemoteAddr, r.ContentLength = externalPeer, 2<<20
		w := httptest.NewRecorder()
		fx.api.PublicHandler().ServeHTTP(w, r)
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
		fx.enqueueErr = c.fakeEnqueueError
		w := send(twoMiB())
		if p := wantProblem(t, "refused", w, c.status); p["outcome"] != c.outcome || w.Header().Get("Retry-After") == "" ||
			w.Header().Get("Connection") != "close" {
			t.Errorf("%v: %v %v", c.fakeEnqueueError, p, w.Header())
		}
	}
	fx.enqueueErr = nil
	wantProblem(t, "body ends prematurely",
		send(io.MultiReader(strings.NewReader("begin"), iotest.ErrReader(io.ErrUnexpectedEOF))), 400)

	release, entered := make(chan struct{}), make(chan struct{}, 2)
	fx.onEnqueue = func() {
		entered <- struct{}{}
		<-release
	}
	var uploads sync.WaitGroup
	for range 2 {
		uploads.Go(func() {
			if w := send(twoMiB()); w.Code != 202 {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		})
		<-entered
	}
	w := send(iotest.ErrReader(errors.New("nobody is to read this")))
	if p := wantProblem(t, "upload over the limit of two", w, 503); p["outcome"] != "none" ||
		w.Header().Get("Retry-After") == "" || w.Header().Get("Connection") != "close" {
		t.Errorf("%v %v", p, w.Header())
	}
	close(release)
	uploads.Wait()
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) { return len(p), nil }

func TestAsyncBudgetLimitsConcurrentSubmissions(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	release, entered := make(chan struct{}), make(chan struct{}, 4)
	fx.onEnqueue = func() {
		entered <- struct{}{}
		<-release
	}
	var calls sync.WaitGroup
	for range 4 {
		calls.Go(func() {
			if w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci"); w.Code != 202 {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		})
		<-entered
	}
	w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci")
	if p := wantProblem(t, "submission over the limit of four", w, 429); p["outcome"] != "none" ||
		w.Header().Get("Retry-After") == "" {
		t.Errorf("%v %v", p, w.Header())
	}
	close(release)
	calls.Wait()
	fx.onEnqueue = nil
	if w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function/fibonacci"); w.Code != 202 {
		t.Errorf("afterwards: %d", w.Code)
	}
}

func TestCallback(t *testing.T) {
	t.Parallel()
	const path = "/async-function-callback/fibonacci/" + callID
	fx := newAsyncFixture(t)
	for status, want := range map[string]bool{
		"success": true, "Success": true, "SUCCESS": true, "error": false, "anything": false,
	} {
		w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", path+"/"+status)
		c := fx.submittedOps[len(fx.submittedOps)-1].GetCallback()
		if w.Code != 200 || w.Body.Len() != 0 || c.GetSuccess() != want || c.GetFunction() != "fibonacci" ||
			callid.ID(c.GetId()).String() != callID {
			t.Errorf("%s: %d %s, %v", status, w.Code, w.Body, c)
		}
	}
	for _, code := range []wire.Code{wire.Code_CODE_NOT_FOUND, wire.Code_CODE_STALE, wire.Code_CODE_CONFLICT} {
		fx.submitOpResult = &wire.OpResult{Code: code}
		if w := doRequest(fx.api.PublicHandler(), externalPeer, "POST", path+"/success"); w.Code != 200 {
			t.Errorf("%v: %d", code, w.Code)
		}
	}
	fx.submitOpResult = &wire.OpResult{Code: wire.Code_CODE_UNAVAILABLE}
	wantProblem(t, "queue refuses", doRequest(fx.api.PublicHandler(), externalPeer, "POST", path+"/success"), 503)
	fx.submitOpErr = errors.New("gone")
	wantProblem(t, "queue unavailable", doRequest(fx.api.PublicHandler(), externalPeer, "POST", path+"/success"), 503)
	opsBefore := len(fx.submittedOps)
	wantProblem(t, "malformed call ID",
		doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function-callback/fibonacci/1/success"), 400)
	wantProblem(t, "wrong method", doRequest(fx.api.PublicHandler(), externalPeer, "GET", path+"/success"), 405)
	wantProblem(t, "private",
		doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function-callback/secret/"+callID+"/success"), 404)
	wantProblem(t, "unknown function",
		doRequest(fx.api.PublicHandler(), externalPeer, "POST", "/async-function-callback/wrong/"+callID+"/success"), 404)
	if len(fx.submittedOps) != opsBefore {
		t.Error("a refused callback was sent to the queue")
	}
}

func TestAsyncCallStatus(t *testing.T) {
	t.Parallel()
	fx := newAsyncFixture(t)
	get := func(peer, query string) *httptest.ResponseRecorder {
		return doRequest(fx.api.PublicHandler(), peer, "GET", "/async-calls/"+callID+query)
	}
	wantProblem(t, "unknown", get(externalPeer, ""), 404)
	wantProblem(t, "malformed call ID", doRequest(fx.api.PublicHandler(), externalPeer, "GET", "/async-calls/17"), 404)

	at := time.Date(2026, 2, 3, 4, 5, 6, 7_000_000, time.UTC).UnixMilli()
	fx.storedCall = &wire.Call{
		Function: "fibonacci", State: wire.CallState_CALL_STATE_AWAITING, Tries: 1, MaxTries: 4, EnqueuedUnixMs: at,
		StartedUnixMs: at + 1000,
	}
	w := get(externalPeer, "")
	want := `{"Id":"` + callID +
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
		fx.storedCall.State = state
		fx.storedCall.LastStatus = 503
		fx.storedCall.LastError = "status 503"
		fx.storedCall.NextTryUnixMs = at
		fx.storedCall.FinishedUnixMs = at
		var got map[string]any
		if err := json.Unmarshal(get(externalPeer, "").Body.Bytes(), &got); err != nil || got["State"] != name ||
			got["LastStatus"] != 503.0 ||
			got["LastError"] != "status 503" || got["NextTryAt"] == nil || got["FinishedAt"] == nil {
			t.Errorf("%v: %v", state, got)
		}
	}
	for query, want := range map[string]uint64{
		"": 0, "?wait=30s": 30_000, "?wait=500ms": 500, "?wait=7": 7000, "?wait=5m": 60_000, "?wait=0": 0,
	} {
		if got := get(externalPeer, query); got.Code != 200 || fx.lastGetCall.GetWaitMs() != want {
			t.Errorf("%q: %d, waits %d ms, want %d", query, got.Code, fx.lastGetCall.GetWaitMs(), want)
		}
	}
	for _, query := range []string{"?wait=soon", "?wait=-1s", "?wait=%zz"} {
		wantProblem(t, query, get(externalPeer, query), 400)
	}
	fx.storedCall.Function = "secret"
	wantProblem(t, "external caller, private function", get(externalPeer, ""), 404)
	if got := get(internalPeer, ""); got.Code != 200 {
		t.Errorf("of a private function, from inside: %d", got.Code)
	}
	fx.storedCall.Function = "forgotten"
	wantProblem(t, "external caller, deleted function", get(externalPeer, ""), 404)
	fx.getCallErr = errors.New("gone")
	wantProblem(t, "queue unavailable", get(externalPeer, ""), 503)
}
