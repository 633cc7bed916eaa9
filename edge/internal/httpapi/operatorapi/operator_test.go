package operatorapi_test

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
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/operatorapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// operatorFixture is an API with a fake scaler and a fake queue.
type operatorFixture struct {
	*apitest.Fixture
	operatorapi.Queue // nil; has the methods that no test needs

	t                   *testing.T
	explain             func(name string) (*wire.ExplainResponse, error) // the fake scaler's response about a function
	onRestart           func(*wire.ExplainResponse)                      // modifies the response to a restart
	metricsRequest      *wire.ExplainRequest                             // the last metrics request sent to the scaler
	metricsResponse     *wire.ExplainResponse                            // the fake scaler's response to a metrics request
	scaleOps            []*wire.SetScale
	overrides           []*wire.Override
	doErr               error
	clusterErr          error
	stateAndAttemptsErr error            // returned by CoordinationState and CollectAttempts
	queueRequest        *wire.AskRequest // the last request forwarded to the queue's leader
	forwardErr          error
	storedRequest       *wire.StoredRequest // returned for /details
	wakers, holders     []*wire.Client      // returned by CollectClients, for the first edge
	otherEdges          []*wire.Attempts    // likewise, for the others
}

// newOperatorFixture extends newFixture with the operator routes, and with the function "limited", which may
// have 2 to 5 replicas.
func newOperatorFixture(t *testing.T) *operatorFixture {
	t.Helper()
	fx := &operatorFixture{Fixture: apitest.NewFixture(t), t: t}
	fx.API.OperatorRoutesOnPublic = true
	fx.API.MaxBodyBytes = 1 << 20
	fx.explain = func(name string) (*wire.ExplainResponse, error) {
		return &wire.ExplainResponse{Found: name == "fibonacci", Json: []byte(`{"Function":"` + name + `"}`)}, nil
	}
	maxReplicas := 5
	fx.Functions.Apply(&wire.FunctionRecord{Name: "limited", Version: &wire.Version{Epoch: 1, Seq: 1}},
		&function.Specification{ReplicasMin: 2, Scale: &function.Scale{ReplicaMax: &maxReplicas}})
	operatorapi.Register(fx.API, operatorapi.Routes{
		Queue:       fx,
		Bus:         fx,
		Edge:        fx,
		MaxReplicas: 64,
		Log:         slog.New(slog.DiscardHandler),
	})
	return fx
}

func (f *operatorFixture) Request(_ context.Context, subject string, m proto.Message) ([]byte, error) {
	if subject != wire.SubjectExplain {
		f.t.Errorf("request on the subject %s, want %s", subject, wire.SubjectExplain)
	}
	request := m.(*wire.ExplainRequest)
	if request.GetQuery() != nil || request.GetMetrics() {
		f.metricsRequest = request
		return proto.Marshal(f.metricsResponse)
	}
	response, err := f.explain(request.GetFunction())
	if err != nil {
		return nil, err
	}
	if request.GetRestart() {
		f.onRestart(response)
	}
	return proto.Marshal(response)
}

func (f *operatorFixture) Do(_ context.Context, op *wire.Op) (*wire.OpResult, error) {
	f.scaleOps = append(f.scaleOps, op.GetSetScale())
	return &wire.OpResult{Code: wire.Code_CODE_OK}, f.doErr
}

func (f *operatorFixture) Cluster(context.Context) (*wire.ClusterResponse, error) {
	return &wire.ClusterResponse{
		Node:         "queue-1",
		Leader:       "queue-0",
		AppliedIndex: 9,
		Members:      []*wire.Member{{Name: "queue-0", Voter: true}},
	}, f.clusterErr
}

func (f *operatorFixture) CoordinationState(context.Context) (*wire.CoordinationState, error) {
	return &wire.CoordinationState{
		Sessions: []*wire.Session{
			{Id: 3, Name: "edge-0", Kind: wire.SessionKind_SESSION_KIND_EDGE},
			{Id: 4, Name: "scaler-0", Kind: wire.SessionKind_SESSION_KIND_SCALER},
			{Id: 5, Name: "edge-1", Kind: wire.SessionKind_SESSION_KIND_EDGE, Vanished: true, EndedUnixMs: 1},
		},
		Overrides: f.overrides,
		Locks:     []*wire.Lock{{Name: wire.ScalerLock, Holder: "scaler-0"}},
	}, f.stateAndAttemptsErr
}

func (f *operatorFixture) GetCall(_ context.Context, r *wire.GetCallRequest) (*wire.GetCallResponse, error) {
	request, err := proto.Marshal(f.storedRequest)
	return &wire.GetCallResponse{
		Request: request,
		Call: &wire.Call{
			Id:       r.GetId(),
			Function: "fibonacci",
			State:    wire.CallState_CALL_STATE_DEAD,
			Size:     uint64(len(request)),
		},
	}, err
}

func (f *operatorFixture) GetResult(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error) {
	response, err := proto.Marshal(&wire.StoredAnswer{Status: 500, Body: []byte{0xff}})
	return &wire.GetResultResponse{Answer: response}, err
}

func (f *operatorFixture) ForwardOperatorRequest(_ context.Context, r *wire.AskRequest) (*wire.AskResponse, error) {
	f.queueRequest = r
	return &wire.AskResponse{Status: 200}, f.forwardErr
}

func (f *operatorFixture) TableDigest() *wire.TableDigest {
	return &wire.TableDigest{Version: &wire.Version{Epoch: 6}, Leader: "scaler-with-lease"}
}

func (f *operatorFixture) CollectAttempts(_ context.Context, ask *wire.AttemptsAsk) ([]*wire.Attempt, error) {
	return []*wire.Attempt{
		{Call: ask.GetCall(), Edge: "edge-1", Replica: "f-0", Number: 1, BeganUnixMs: 1, TookMs: 5, Status: 500},
	}, f.stateAndAttemptsErr
}

func (f *operatorFixture) CollectClients(context.Context, string) []*wire.Attempts {
	return append([]*wire.Attempts{{Status: &wire.ProcessStatus{Wakers: f.wakers}, Holders: f.holders}}, f.otherEdges...)
}

func (f *operatorFixture) FlushStats(context.Context) {}

func (f *operatorFixture) CollectRequestLines(context.Context, [][]byte) map[string]*wire.Attempt {
	return nil
}

func (f *operatorFixture) putScale(peer, name, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("PUT", "/scale/"+name, strings.NewReader(body))
	r.RemoteAddr = peer
	r.Host = "e"
	w := httptest.NewRecorder()
	f.API.InternalHandler().ServeHTTP(w, r)
	return w
}

func TestOperatorRoutesAreForInternalCallers(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for _, c := range []struct{ method, target string }{
		{"GET", "/explain/fibonacci"}, {"GET", "/cluster"}, {"GET", "/dead-letters/fibonacci"},
		{"POST", "/dead-letters/fibonacci/redrive"}, {"DELETE", "/dead-letters/fibonacci?id=" + apitest.CallID},
		{"GET", "/async-calls"}, {"DELETE", "/async-calls?function=fibonacci"},
		{"GET", "/async-calls/" + apitest.CallID + "/details"},
		{"GET", "/activity/fibonacci"}, {"GET", "/history"}, {"GET", "/savings/fibonacci"},
		{"GET", "/workers"}, {"DELETE", "/workers/reports-*"},
	} {
		apitest.WantProblem(t, c.target+" from outside", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer,
			c.method, c.target), 404)
		if got := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, c.method, c.target); got.Code != 200 {
			t.Errorf("%s %s from inside: %d", c.method, c.target, got.Code)
		}
	}
	apitest.WantProblem(t, "scale from outside", fx.putScale(apitest.ExternalPeer, "fibonacci", `{"Replicas":1}`), 404)
	if len(fx.scaleOps) != 0 {
		t.Error("an external caller scaled a function")
	}
}

// TestDebug checks that the /debug routes behave as in SlimFaas for .NET.
func TestDebug(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.metricsResponse = &wire.ExplainResponse{Found: true, Json: []byte(`{"value":4}`)}
	eval := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/debug/promql/eval", strings.NewReader(body))
		r.RemoteAddr = apitest.LoopbackPeer
		r.Host = "e"
		fx.API.InternalHandler().ServeHTTP(w, r)
		return w
	}
	if w := eval(`{"query":"sum(foo)","nowUnixSeconds":160,"deployment":"fibonacci"}`); w.Code != 200 ||
		w.Body.String() != `{"value":4}` {
		t.Errorf(`evaluating sum(foo) = %d %s, want 200 {"value":4}`, w.Code, w.Body)
	}
	if q := fx.metricsRequest.GetQuery(); fx.metricsRequest.GetFunction() != "fibonacci" || q.GetQuery() != "sum(foo)" ||
		q.GetAtUnixSeconds() != 160 {
		t.Errorf("the scaler was asked %v", fx.metricsRequest)
	}
	fx.metricsResponse = &wire.ExplainResponse{Found: true, Problem: "parse error"}
	for body, want := range map[string]string{
		`{"query":""}`: "query is required", `{}`: "query is required", `{`: "the body must be JSON",
		`{"query":"sum("}`: "parse error",
	} {
		if w := eval(body); w.Code != 400 || !strings.HasPrefix(w.Body.String(), `{"error":"`+want) {
			t.Errorf("%s: %d %s, want %s", body, w.Code, w.Body, want)
		}
	}
	fx.metricsResponse = &wire.ExplainResponse{Found: true, Json: []byte(`{"seriesCount":0}`)}
	if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/debug/store"); w.Code != 200 ||
		w.Body.String() != `{"seriesCount":0}` {
		t.Errorf(`GET /debug/store = %d %s, want 200 {"seriesCount":0}`, w.Code, w.Body)
	}
	apitest.WantProblem(t, "unknown path", apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
		"/debug/other"), 404)
	apitest.WantProblem(t, "an external caller", apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
		"/debug/store"), 404)
	fx.metricsResponse = &wire.ExplainResponse{}
	apitest.WantProblem(t, "the scaler does not support the request",
		apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/debug/store"), 503)
}

// This test checks only the forwarding. The responses are tested with a real queue in the integration suite.
func TestRoutesForwardedToQueue(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for target, want := range map[string]string{
		"/dead-letters/fibonacci.default/?limit=5": "/dead-letters/{} fibonacci limit=5",
		"/dead-letters/long-gone/redrive":          "/dead-letters/{}/redrive long-gone ",
		"/async-calls?function=fibonacci.default":  "/async-calls fibonacci function=fibonacci.default",
	} {
		apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", target)
		if got := fmt.Sprintf("%s %s %s", fx.queueRequest.GetRoute(), fx.queueRequest.GetFunction(),
			fx.queueRequest.GetQuery()); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	for _, c := range []struct {
		err                  error
		method, kind, detail string
	}{
		{queueclient.ErrNoLeader, "GET", "unavailable", "Retry the request"},
		{queueclient.ErrNoLeader, "DELETE", "unavailable", "Nothing was changed"},
		{queueclient.ErrLeaderTooOld, "GET", "unavailable", "older release"},
		{queueclient.ErrOutcomeUnknown, "DELETE", "outcome-unknown", "in part or in full"},
	} {
		fx.forwardErr = c.err
		p := apitest.WantProblem(t, c.method,
			apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, c.method, "/dead-letters/fibonacci"), 503)
		if want := "urn:slimfaas:" + c.kind; p["type"] != want {
			t.Errorf("%s with the queue error %v: type = %v, want %s", c.method, c.err, p["type"], want)
		}
		if !strings.Contains(fmt.Sprint(p["detail"]), c.detail) {
			t.Errorf("%s with the queue error %v: detail = %q, want it to contain %q", c.method, c.err, p["detail"], c.detail)
		}
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // an unknown name waits for the table
		fx := newOperatorFixture(t)
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/fibonacci.default")
		if w.Code != 200 {
			t.Errorf("GET /explain: status = %d, want 200; body: %s", w.Code, w.Body)
		}
		if want := `{"Function":"fibonacci"}`; w.Body.String() != want {
			t.Errorf("GET /explain: body = %s, want %s", w.Body, want)
		}
		if got := w.Header().Get("Content-Type"); !strings.HasPrefix(got, "application/json") {
			t.Errorf("GET /explain: Content-Type = %q, want application/json", got)
		}
		apitest.WantProblem(t, "unknown to the scaler",
			apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/wrong"), 404)

		fx.explain = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody answered") }
		fx.Functions.Apply(&wire.FunctionRecord{
			Name:     "broken",
			Version:  &wire.Version{Epoch: 1, Seq: 2},
			Problems: []string{"ReplicasMin: a number"},
			Reason:   "why",
		}, &function.Specification{})
		p := apitest.WantProblem(t, "no scaler", apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
			"/explain/broken"), 503)
		localState, _ := p["Known"].(map[string]any)
		if localState["Reason"] != "why" || localState["Problems"].([]any)[0] != "ReplicasMin: a number" ||
			len(localState["Replicas"].([]any)) != 0 {
			t.Errorf("known %v", localState)
		}
		p = apitest.WantProblem(t, "no scaler", apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
			"/explain/fibonacci"), 503)
		replicas := p["Known"].(map[string]any)["Replicas"].([]any)
		if first := replicas[0].(map[string]any); first["State"] != "Ready" || first["Usable"] != true ||
			replicas[1].(map[string]any)["State"] != "Starting" {
			t.Errorf("replicas %v", replicas)
		}
		apitest.WantProblem(t, "no scaler, unknown function",
			apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/wrong"), 404)
		fx.FunctionTable.NotSynced = true
		apitest.WantProblem(t, "no scaler, function table not synced",
			apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/wrong"), 503)
	})
}

func TestScaleMarksOnlyASleep(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]*wire.Op{
		"fibonacci?until=called": override.SleepOp("fibonacci", time.Minute), "fibonacci": override.UndoSleepOp("fibonacci"),
	} {
		fx := newOperatorFixture(t)
		w := fx.putScale(apitest.LoopbackPeer, target, `{"Replicas":0}`)
		if w.Code != 200 || len(fx.scaleOps) != 2 || fx.scaleOps[0].GetForMs() != 60_000 ||
			!proto.Equal(fx.scaleOps[1], want.GetSetScale()) {
			t.Errorf("%s: status %d, stored %v", target, w.Code, fx.scaleOps)
		}
	}
	fx := newOperatorFixture(t)
	apitest.WantProblem(t, "value", fx.putScale(apitest.LoopbackPeer, "fibonacci?until=noon", `{"Replicas":0}`), 400)
	apitest.WantProblem(t, "count", fx.putScale(apitest.LoopbackPeer, "fibonacci?until=called", `{"Replicas":1}`), 400)
}

func TestScale(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	w := fx.putScale(apitest.LoopbackPeer, "fibonacci", `{"Replicas":3,"ForSeconds":120}`)
	if w.Code != 200 {
		t.Errorf("PUT /scale: status = %d, want 200; body: %s", w.Code, w.Body)
	}
	if want := `{"Function":"fibonacci"}`; w.Body.String() != want {
		t.Errorf("PUT /scale: body = %s, want %s", w.Body, want)
	}
	if got := fx.scaleOps[0]; got.GetFunction() != "fibonacci" || got.GetReplicas() != 3 || got.GetForMs() != 120_000 {
		t.Errorf("scaled %v", got)
	}
	fx.putScale(apitest.LoopbackPeer, "fibonacci", `{"Replicas":1}`)
	if fx.scaleOps[1].GetForMs() != 60_000 {
		t.Errorf("without ForSeconds: %v", fx.scaleOps[1])
	}
	for _, body := range []string{
		`{"Replicas":`, ``, `[]`, `null`, `{}`, `{"Replicas":-1}`, `{"Replicas":65}`,
		`{"Replicas":1000000,"ForSeconds":10}`, `{"Replicas":99999999999}`, `{"Replicas":"1"}`, `{"Replicas":1.5}`,
		`{"Replicas":1,"ForSeconds":0}`, `{"Replicas":1,"ForSeconds":-5}`, `{"Replicas":1,"ForSeconds":9999999999}`,
		`{"Replcas":1}`, `{"Replicas":1,"Extra":1}`, `{"Replicas":1} {}`, `{"Replicas":1}x`,
		`{"Replicas":1,` + strings.Repeat(" ", 5000) + `"ForSeconds":1}`,
	} {
		apitest.WantProblem(t, body[:min(len(body), 60)], fx.putScale(apitest.LoopbackPeer, "fibonacci", body), 400)
	}
	apitest.WantProblem(t, "below ReplicasMin", fx.putScale(apitest.LoopbackPeer, "limited", `{"Replicas":1}`), 400)
	apitest.WantProblem(t, "above ReplicaMax", fx.putScale(apitest.LoopbackPeer, "limited", `{"Replicas":6}`), 400)
	apitest.WantProblem(t, "unknown", fx.putScale(apitest.LoopbackPeer, "wrong", `{"Replicas":1}`), 404)
	if len(fx.scaleOps) != 2 {
		t.Errorf("got %d scale commands, want 2", len(fx.scaleOps))
	}
	fx.explain = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody answered") }
	if w := fx.putScale(apitest.LoopbackPeer, "limited", `{"Replicas":5}`); w.Code != 200 ||
		!strings.Contains(w.Body.String(), `"Function":"limited"`) {
		t.Errorf("recorded, but no scaler leads: %d %s", w.Code, w.Body)
	}
	fx.doErr = errors.New("gone")
	apitest.WantProblem(t, "queue unavailable", fx.putScale(apitest.LoopbackPeer, "fibonacci", `{"Replicas":1}`), 503)
}

func TestCluster(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	type response struct {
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
	getCluster := func() (cluster response) {
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/cluster")
		if err := json.Unmarshal(w.Body.Bytes(), &cluster); err != nil || w.Code != 200 {
			t.Fatalf("GET /cluster = %d %s, want 200 with JSON; decoding: %v", w.Code, w.Body, err)
		}
		return cluster
	}
	cluster := getCluster()
	if cluster.Queue.Leader != "queue-0" || cluster.Queue.AppliedIndex != 9 || len(cluster.Queue.Members) != 1 ||
		cluster.Scaler.Leader != "scaler-0" || cluster.Scaler.Epoch != 6 ||
		len(cluster.Edges) != 1 || cluster.Edges[0].Name != "edge-0" || cluster.Edges[0].Session != 3 {
		t.Errorf("cluster %+v", cluster)
	}
	fx.stateAndAttemptsErr = errors.New("no leader")
	cluster = getCluster()
	if cluster.Edges != nil || cluster.Queue.Leader != "queue-0" {
		t.Errorf("without facts: %+v", cluster)
	}
	fx.clusterErr = errors.New("nobody")
	apitest.WantProblem(t, "no queue node reachable", apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer,
		"GET", "/cluster"), 503)
}

func TestCallDetails(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.storedRequest = &wire.StoredRequest{
		Method:  "POST",
		Path:    "/<b>",
		Query:   "x=1",
		Body:    []byte("<script>" + strings.Repeat("é", 40<<10)),
		Headers: []*wire.Header{{Name: "Accept", Values: []string{"a", "b"}}, {Name: "Cookie", Values: []string{"secret"}}},
	}
	got := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
		"/async-calls/"+apitest.CallID+"/details")
	type messageView struct {
		Line, Body, Omitted string
		Headers             []string
	}
	var details struct {
		State, Method, Path string
		Request, Answer     messageView
		Attempts            []struct {
			Edge, Replica string
			Status        int
		}
	}
	if err := json.Unmarshal(got.Body.Bytes(), &details); err != nil {
		t.Fatalf("details of the call = %s, want JSON: %v", got.Body, err)
	}
	if details.State != "Dead" || details.Method != "POST" || details.Path != "/<b>?x=1" ||
		details.Request.Line != "POST /<b>?x=1" ||
		strings.Join(details.Request.Headers, "|") != "Accept: a|Accept: b|Cookie: (hidden)" ||
		!strings.HasPrefix(details.Request.Body, "<script>é") || !strings.HasSuffix(details.Request.Body, "é") ||
		details.Request.Omitted != "truncated; the full body is 81928 bytes" {
		t.Errorf("the request: %.500s … %s", got.Body, details.Request.Omitted)
	}
	if details.Answer.Line != "500 Internal Server Error" || details.Answer.Body != "" ||
		details.Answer.Omitted != "binary body of 1 bytes" {
		t.Errorf("the answer: %+v", details.Answer)
	}
	if len(details.Attempts) != 1 || details.Attempts[0].Edge != "edge-1" || details.Attempts[0].Status != 500 {
		t.Errorf("the attempts: %+v", details.Attempts)
	}
	if strings.Contains(got.Body.String(), "secret") {
		t.Error("a credential is shown")
	}
	fx.storedRequest = nil
	if got := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET",
		"/async-calls/"+apitest.CallID+"/details").Body.String(); !strings.Contains(got, `"Request":null`) {
		t.Errorf("without a request: %s", got)
	}

}

func TestRestartIsDelegatedToScaler(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	for name, c := range map[string]struct {
		function string
		scaler   func(*wire.ExplainResponse)
		status   int
		detail   string
	}{
		"restart started": {"fibonacci", func(r *wire.ExplainResponse) {
			r.Restarted = true
		}, 200, `{"Function":"fibonacci"}`},
		"refused": {"fibonacci", func(r *wire.ExplainResponse) {
			r.Problem = "it belongs to someone else"
		}, 409, "belongs to someone else"},
		"not a function": {"nope", nil, 404, "not-found"},
	} {
		fx.onRestart = c.scaler
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "POST", "/restart/"+c.function)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.detail) {
			t.Errorf("%s: POST /restart = %d %s, want %d with %q", name, w.Code, w.Body, c.status, c.detail)
		}
	}
	if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "POST", "/restart/fibonacci"); w.Code != 404 {
		t.Errorf("an external caller: %d %s", w.Code, w.Body)
	}
	fx.explain = func(string) (*wire.ExplainResponse, error) { return nil, errors.New("nobody leads") }
	if w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "POST",
		"/restart/fibonacci"); w.Code != 503 {
		t.Errorf("without a leader: %d %s", w.Code, w.Body)
	}
}
