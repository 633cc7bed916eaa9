package httpapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// operatorBundle is the surface with a scaler and a queue the test plays.
type operatorBundle struct {
	*bundle
	explains   func(name string) (*wire.ExplainResponse, error)
	restarts   func(*wire.ExplainResponse) // changes the answer to a restart
	metrics    *wire.ExplainRequest        // the last question about metrics
	kept       *wire.ExplainResponse
	scaled     []*wire.SetScale
	doErr      error
	clusterErr error
	factsErr   error
	asked      *wire.AskRequest // the last request that went to the queue
	askErr     error
	request    *wire.StoredRequest // of a call that is asked for in detail
}

func setupOperator(t *testing.T) *operatorBundle {
	t.Helper()
	b := &operatorBundle{bundle: setup(t)}
	b.api.InternalOnPublic = true
	b.api.MaxBody = 1 << 20
	b.explains = func(name string) (*wire.ExplainResponse, error) {
		return &wire.ExplainResponse{Found: name == "fibonacci", Json: []byte(`{"Function":"` + name + `"}`)}, nil
	}
	most := 5
	b.set.Apply(&wire.FunctionRecord{Name: "limited", Version: &wire.Version{Epoch: 1, Seq: 1}}, &function.Specification{ReplicasMin: 2, Scale: &function.Scale{ReplicaMax: &most}})
	b.api.HandleOperator(httpapi.Operator{
		Ask: func(_ context.Context, subject string, m proto.Message) ([]byte, error) {
			if subject != wire.SubjectExplain {
				t.Errorf("asked on %s", subject)
			}
			asked := m.(*wire.ExplainRequest)
			if asked.GetQuery() != nil || asked.GetMetrics() {
				b.metrics = asked
				return proto.Marshal(b.kept)
			}
			answer, err := b.explains(asked.GetFunction())
			if err != nil {
				return nil, err
			}
			if asked.GetRestart() {
				b.restarts(answer)
			}
			return proto.Marshal(answer)
		},
		Do: func(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
			b.scaled = append(b.scaled, op.GetSetScale())
			return &wire.OpResult{Code: wire.Code_CODE_OK}, b.doErr
		},
		Cluster: func(context.Context) (*wire.ClusterResponse, error) {
			return &wire.ClusterResponse{Node: "queue-1", Leader: "queue-0", AppliedIndex: 9, Members: []*wire.Member{{Name: "queue-0", Voter: true}}}, b.clusterErr
		},
		Facts: func(context.Context) (*wire.FactsResponse, error) {
			return &wire.FactsResponse{
				Sessions: []*wire.Session{
					{Id: 3, Name: "edge-0", Kind: wire.SessionKind_SESSION_KIND_EDGE}, {Id: 4, Name: "scaler-0", Kind: wire.SessionKind_SESSION_KIND_SCALER},
					{Id: 5, Name: "edge-1", Kind: wire.SessionKind_SESSION_KIND_EDGE, Vanished: true, EndedUnixMs: 1},
				},
				Locks: []*wire.Lock{{Name: wire.ScalerLock, Holder: "scaler-0"}},
			}, b.factsErr
		},
		Digest: func() *wire.TableDigest {
			return &wire.TableDigest{Version: &wire.Version{Epoch: 6}, Leader: "scaler-with-lease"}
		},
		MaxReplicas: 64, Log: slog.New(slog.DiscardHandler),
		Recall: func(_ context.Context, ask *wire.AttemptsAsk) ([]*wire.Attempt, error) {
			return []*wire.Attempt{{Call: ask.GetCall(), Edge: "edge-1", Replica: "f-0", Number: 1, BeganUnixMs: 1, TookMs: 5, Status: 500}}, b.factsErr
		},
		Calls: httpapi.Calls{
			Get: func(_ context.Context, r *wire.GetCallRequest) (*wire.GetCallResponse, error) {
				request, err := proto.Marshal(b.request)
				return &wire.GetCallResponse{Request: request, Call: &wire.Call{
					Id: r.GetId(), Function: "fibonacci", State: wire.CallState_CALL_STATE_DEAD, Size: uint64(len(request)),
				}}, err
			},
			Result: func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error) {
				answer, err := proto.Marshal(&wire.StoredAnswer{Status: 500, Body: []byte{0xff}})
				return &wire.GetResultResponse{Answer: answer}, err
			},
		},
	})
	b.api.HandleQueue(httpapi.Queue{
		Freshen: func(context.Context) {}, Log: slog.New(slog.DiscardHandler),
		Ask: func(_ context.Context, r *wire.AskRequest) (*wire.AskResponse, error) {
			b.asked = r
			return &wire.AskResponse{Status: 200}, b.askErr
		},
	})
	return b
}

func (b *operatorBundle) scale(peer, name, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("PUT", "/scale/"+name, strings.NewReader(body))
	r.RemoteAddr, r.Host = peer, "e"
	w := httptest.NewRecorder()
	b.api.Internal().ServeHTTP(w, r)
	return w
}

func TestOperatorRoutesAreForInternalCallers(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	for _, c := range []struct{ method, target string }{
		{"GET", "/explain/fibonacci"}, {"GET", "/cluster"}, {"GET", "/dead-letters/fibonacci"}, {"POST", "/dead-letters/fibonacci/redrive"}, {"DELETE", "/dead-letters/fibonacci?id=" + callID},
		{"GET", "/async-calls"}, {"DELETE", "/async-calls?function=fibonacci"}, {"GET", "/async-calls/" + callID + "/details"},
		{"GET", "/activity/fibonacci"}, {"GET", "/history"}, {"GET", "/savings/fibonacci"},
		{"GET", "/workers"}, {"DELETE", "/workers/reports-*"},
	} {
		wantProblem(t, c.target+" from outside", do(b.api.Public(), outsider, c.method, c.target), 404)
		if got := do(b.api.Internal(), loopback, c.method, c.target); got.Code != 200 {
			t.Errorf("%s %s from inside: %d", c.method, c.target, got.Code)
		}
	}
	wantProblem(t, "scale from outside", b.scale(outsider, "fibonacci", `{"Replicas":1}`), 404)
	if len(b.scaled) != 0 {
		t.Error("an outsider scaled")
	}
}

// TestDebug has upstream's cases K19 and K20.
func TestDebug(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	b.kept = &wire.ExplainResponse{Found: true, Json: []byte(`{"value":4}`)}
	eval := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/debug/promql/eval", strings.NewReader(body))
		r.RemoteAddr, r.Host = loopback, "e"
		b.api.Internal().ServeHTTP(w, r)
		return w
	}
	if w := eval(`{"query":"sum(foo)","nowUnixSeconds":160,"deployment":"fibonacci"}`); w.Code != 200 || w.Body.String() != `{"value":4}` {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if q := b.metrics.GetQuery(); b.metrics.GetFunction() != "fibonacci" || q.GetQuery() != "sum(foo)" || q.GetAtUnixSeconds() != 160 {
		t.Errorf("the scaler was asked %v", b.metrics)
	}
	b.kept = &wire.ExplainResponse{Found: true, Problem: "parse error"}
	for body, want := range map[string]string{
		`{"query":""}`: "query is required", `{}`: "query is required", `{`: "the body is no JSON", `{"query":"sum("}`: "parse error",
	} {
		if w := eval(body); w.Code != 400 || !strings.HasPrefix(w.Body.String(), `{"error":"`+want) {
			t.Errorf("%s: %d %s, want %s", body, w.Code, w.Body, want)
		}
	}
	b.kept = &wire.ExplainResponse{Found: true, Json: []byte(`{"seriesCount":0}`)}
	if w := do(b.api.Internal(), loopback, "GET", "/debug/store"); w.Code != 200 || w.Body.String() != `{"seriesCount":0}` {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	wantProblem(t, "no such question", do(b.api.Internal(), loopback, "GET", "/debug/other"), 404)
	wantProblem(t, "a stranger", do(b.api.Public(), outsider, "GET", "/debug/store"), 404)
	b.kept = &wire.ExplainResponse{}
	wantProblem(t, "no scaler that knows the question", do(b.api.Internal(), loopback, "GET", "/debug/store"), 503)
}

// What the queue answers is in TestWhoGetsWhichAnswerAboutStoredCalls, with a real queue.
func TestRequestsThatTheQueueAnswers(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	for target, want := range map[string]string{
		"/dead-letters/fibonacci.default/?limit=5": "/dead-letters/{} fibonacci limit=5",
		"/dead-letters/long-gone/redrive":          "/dead-letters/{}/redrive long-gone ",
		"/async-calls?function=fibonacci.default":  "/async-calls fibonacci function=fibonacci.default",
	} {
		do(b.api.Internal(), loopback, "GET", target)
		if got := fmt.Sprintf("%s %s %s", b.asked.GetRoute(), b.asked.GetFunction(), b.asked.GetQuery()); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	for _, c := range []struct {
		err                error
		method, kind, says string
	}{
		{queueclient.ErrNoLeader, "GET", "unavailable", "Ask again"},
		{queueclient.ErrNoLeader, "DELETE", "unavailable", "Nothing was done"},
		{queueclient.ErrOlder, "GET", "unavailable", "older release"},
		{queueclient.ErrUnknown, "DELETE", "outcome-unknown", "perhaps all"},
	} {
		b.askErr = c.err
		p := wantProblem(t, c.method, do(b.api.Internal(), loopback, c.method, "/dead-letters/fibonacci"), 503)
		if p["type"] != "urn:slimfaas:"+c.kind || !strings.Contains(fmt.Sprint(p["detail"]), c.says) {
			t.Errorf("%+v: %v", c, p)
		}
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	w := do(b.api.Internal(), loopback, "GET", "/explain/fibonacci.default")
	if w.Code != 200 || w.Body.String() != `{"Function":"fibonacci"}` || !strings.HasPrefix(w.Header().Get("Content-Type"), "application/json") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	wantProblem(t, "unknown to the scaler", do(b.api.Internal(), loopback, "GET", "/explain/wrong"), 404)

	b.explains = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody answered") }
	b.set.Apply(&wire.FunctionRecord{Name: "broken", Version: &wire.Version{Epoch: 1, Seq: 2}, Problems: []string{"ReplicasMin: a number"}, Reason: "why"}, &function.Specification{})
	p := wantProblem(t, "no scaler", do(b.api.Internal(), loopback, "GET", "/explain/broken"), 503)
	known, _ := p["Known"].(map[string]any)
	if known["Reason"] != "why" || known["Problems"].([]any)[0] != "ReplicasMin: a number" || len(known["Replicas"].([]any)) != 0 {
		t.Errorf("known %v", known)
	}
	p = wantProblem(t, "no scaler", do(b.api.Internal(), loopback, "GET", "/explain/fibonacci"), 503)
	replicas := p["Known"].(map[string]any)["Replicas"].([]any)
	if first := replicas[0].(map[string]any); first["State"] != "Ready" || first["Usable"] != true || replicas[1].(map[string]any)["State"] != "Starting" {
		t.Errorf("replicas %v", replicas)
	}
	wantProblem(t, "no scaler and unknown here", do(b.api.Internal(), loopback, "GET", "/explain/wrong"), 404)
	b.synced = false
	wantProblem(t, "no scaler and no table", do(b.api.Internal(), loopback, "GET", "/explain/wrong"), 503)
}

func TestScale(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	w := b.scale(loopback, "fibonacci", `{"Replicas":3,"ForSeconds":120}`)
	if w.Code != 200 || w.Body.String() != `{"Function":"fibonacci"}` {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if got := b.scaled[0]; got.GetFunction() != "fibonacci" || got.GetReplicas() != 3 || got.GetForMs() != 120_000 {
		t.Errorf("scaled %v", got)
	}
	b.scale(loopback, "fibonacci", `{"Replicas":0}`)
	if b.scaled[1].GetForMs() != 60_000 {
		t.Errorf("without ForSeconds: %v", b.scaled[1])
	}
	for _, body := range []string{
		`{"Replicas":`, ``, `[]`, `null`, `{}`, `{"Replicas":-1}`, `{"Replicas":65}`, `{"Replicas":1000000,"ForSeconds":10}`, `{"Replicas":99999999999}`, `{"Replicas":"1"}`, `{"Replicas":1.5}`,
		`{"Replicas":1,"ForSeconds":0}`, `{"Replicas":1,"ForSeconds":-5}`, `{"Replicas":1,"ForSeconds":9999999999}`, `{"Replcas":1}`, `{"Replicas":1,"Extra":1}`, `{"Replicas":1} {}`, `{"Replicas":1}x`,
		`{"Replicas":1,` + strings.Repeat(" ", 5000) + `"ForSeconds":1}`,
	} {
		wantProblem(t, body[:min(len(body), 60)], b.scale(loopback, "fibonacci", body), 400)
	}
	wantProblem(t, "below ReplicasMin", b.scale(loopback, "limited", `{"Replicas":1}`), 400)
	wantProblem(t, "above ReplicaMax", b.scale(loopback, "limited", `{"Replicas":6}`), 400)
	wantProblem(t, "unknown", b.scale(loopback, "wrong", `{"Replicas":1}`), 404)
	if len(b.scaled) != 2 {
		t.Errorf("%d commands, of which two were right", len(b.scaled))
	}
	b.explains = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody answered") }
	if w := b.scale(loopback, "limited", `{"Replicas":5}`); w.Code != 200 || !strings.Contains(w.Body.String(), `"Function":"limited"`) {
		t.Errorf("recorded, but no scaler leads: %d %s", w.Code, w.Body)
	}
	b.doErr = errors.New("gone")
	wantProblem(t, "queue away", b.scale(loopback, "fibonacci", `{"Replicas":1}`), 503)
}

func TestCluster(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	type answer struct {
		Queue struct {
			Leader       string
			AppliedIndex uint64
			Members      []struct{ Name string }
		}
		Scaler struct {
			Leader string
			Epoch  uint64
		}
		Edges []struct {
			Name    string
			Session uint64
		}
	}
	read := func() (a answer) {
		w := do(b.api.Internal(), loopback, "GET", "/cluster")
		if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil || w.Code != 200 {
			t.Fatalf("%d %s: %v", w.Code, w.Body, err)
		}
		return a
	}
	a := read()
	if a.Queue.Leader != "queue-0" || a.Queue.AppliedIndex != 9 || len(a.Queue.Members) != 1 || a.Scaler.Leader != "scaler-0" || a.Scaler.Epoch != 6 ||
		len(a.Edges) != 1 || a.Edges[0].Name != "edge-0" || a.Edges[0].Session != 3 {
		t.Errorf("cluster %+v", a)
	}
	b.factsErr = errors.New("no leader")
	a = read()
	if a.Edges != nil || a.Queue.Leader != "queue-0" {
		t.Errorf("without facts: %+v", a)
	}
	b.clusterErr = errors.New("nobody")
	wantProblem(t, "no node", do(b.api.Internal(), loopback, "GET", "/cluster"), 503)
}

func TestDetailsOfACall(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	b.request = &wire.StoredRequest{
		Method: "POST", Path: "/<b>", Query: "x=1", Body: []byte("<script>" + strings.Repeat("é", 40<<10)),
		Headers: []*wire.Header{{Name: "Accept", Values: []string{"a", "b"}}, {Name: "Cookie", Values: []string{"secret"}}},
	}
	got := do(b.api.Internal(), loopback, "GET", "/async-calls/"+callID+"/details")
	type shown struct {
		Line, Body, Omitted string
		Headers             []string
	}
	var said struct {
		State, Method, Path string
		Request, Answer     shown
		Attempts            []struct {
			Edge, Replica string
			Status        int
		}
	}
	if err := json.Unmarshal(got.Body.Bytes(), &said); err != nil {
		t.Fatalf("%v: %s", err, got.Body)
	}
	if said.State != "Dead" || said.Method != "POST" || said.Path != "/<b>?x=1" || said.Request.Line != "POST /<b>?x=1" ||
		strings.Join(said.Request.Headers, "|") != "Accept: a|Accept: b|Cookie: (hidden)" ||
		!strings.HasPrefix(said.Request.Body, "<script>é") || !strings.HasSuffix(said.Request.Body, "é") || said.Request.Omitted != "this is the beginning of 81928 bytes" {
		t.Errorf("the request: %.500s … %s", got.Body, said.Request.Omitted)
	}
	if said.Answer.Line != "500 Internal Server Error" || said.Answer.Body != "" || said.Answer.Omitted != "the body has 1 bytes that are no text" {
		t.Errorf("the answer: %+v", said.Answer)
	}
	if len(said.Attempts) != 1 || said.Attempts[0].Edge != "edge-1" || said.Attempts[0].Status != 500 {
		t.Errorf("the attempts: %+v", said.Attempts)
	}
	if strings.Contains(got.Body.String(), "secret") {
		t.Error("a credential is shown")
	}
	b.request = nil
	if got := do(b.api.Internal(), loopback, "GET", "/async-calls/"+callID+"/details").Body.String(); !strings.Contains(got, `"Request":null`) {
		t.Errorf("without a request: %s", got)
	}

}

func TestARestartIsTheScalersToBegin(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	for name, c := range map[string]struct {
		function string
		scaler   func(*wire.ExplainResponse)
		status   int
		says     string
	}{
		"begun":          {"fibonacci", func(r *wire.ExplainResponse) { r.Restarted = true }, 200, `{"Function":"fibonacci"}`},
		"refused":        {"fibonacci", func(r *wire.ExplainResponse) { r.Problem = "it belongs to someone else" }, 409, "belongs to someone else"},
		"an old scaler":  {"fibonacci", func(*wire.ExplainResponse) {}, 501, "older release"},
		"not a function": {"nope", nil, 404, "not-found"},
	} {
		b.restarts = c.scaler
		w := do(b.api.Internal(), loopback, "POST", "/restart/"+c.function)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
	if w := do(b.api.Public(), outsider, "POST", "/restart/fibonacci"); w.Code != 404 {
		t.Errorf("a stranger: %d %s", w.Code, w.Body)
	}
	b.explains = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody leads") }
	if w := do(b.api.Internal(), loopback, "POST", "/restart/fibonacci"); w.Code != 503 {
		t.Errorf("without a leader: %d %s", w.Code, w.Body)
	}
}
