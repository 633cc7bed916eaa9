package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/history"
)

// CallStatus is an async call as returned by /async-calls and /dead-letters.
type CallStatus struct {
	ID         string `json:"Id"`
	Function   string
	State      string
	Tries      int
	MaxTries   int
	LastStatus *int
	LastError  *string
}

// AsyncClient submits async calls to recorder functions through edge 0 and inspects their state.
type AsyncClient struct {
	t        *testing.T
	c        *cluster.Cluster
	rec      Records
	function string // the function that this test or subtest uses
}

// send submits an async call identified by key. query is appended to the URL, so it must start with "&". It
// returns the response status, the call's id, and the problem if the call was rejected.
func (a AsyncClient) send(function, key, query string, header map[string]string) (status int, id string, p Problem) {
	a.t.Helper()
	h := http.Header{}
	for k, v := range header {
		h.Set(k, v)
	}
	status, respHeader, body, err := a.c.Send(0, http.MethodPost, "/async-function/"+function+"/work?key="+key+query, h, []byte(key))
	if err != nil {
		a.t.Fatalf("call %s: %v", key, err)
	}
	_ = json.Unmarshal(body, &p)
	return status, respHeader.Get("SlimFaas-Element-Id"), p
}

// submit is like send but fails the test unless the call is accepted.
func (a AsyncClient) submit(function, key, query string, header map[string]string) (id string) {
	a.t.Helper()
	status, id, p := a.send(function, key, query, header)
	if status != http.StatusAccepted || id == "" {
		a.t.Fatalf("call %s: %d %+v", key, status, p)
	}
	return id
}

// getJSON sends a GET request and returns the status. If it is 200, the body is decoded into into, unless
// that is nil.
func (a AsyncClient) getJSON(path string, into any) int {
	a.t.Helper()
	status, body, err := a.c.Get(0, path)
	if err != nil {
		a.t.Fatalf("GET %s: %v", path, err)
	}
	if status == http.StatusOK && into != nil {
		if err := json.Unmarshal(body, into); err != nil {
			a.t.Fatalf("GET %s: %s: %v", path, body, err)
		}
	}
	return status
}

// callStatus returns the current status of a call.
func (a AsyncClient) callStatus(id string) (s CallStatus) {
	a.t.Helper()
	if status := a.getJSON("/async-calls/"+id, &s); status != http.StatusOK {
		a.t.Fatalf("status of %s: %d", id, status)
	}
	return s
}

// waitForEnd long-polls until a call has finished, and checks that it has the given state.
func (a AsyncClient) waitForEnd(id, state string) (s CallStatus) {
	a.t.Helper()
	if status := a.getJSON("/async-calls/"+id+"?wait=30s", &s); status != http.StatusOK || s.State != state {
		a.t.Fatalf("call %s: %d %+v, want %s", id, status, s, state)
	}
	return s
}

// adminRequest sends an operator request, such as a redrive, and returns the counts in its response.
func (a AsyncClient) adminRequest(method, path string) (count map[string]int) {
	a.t.Helper()
	status, body, err := a.c.Do(0, method, path, nil, nil)
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &count) != nil {
		a.t.Fatalf("%s %s: %d %s %v", method, path, status, body, err)
	}
	return count
}

// deliveryCount returns how many times the function has received the call with this key.
func (a AsyncClient) deliveryCount(function, key string) (n int) {
	for _, record := range a.rec.requests(a.t, function) {
		if requestKey(record) == key {
			n++
		}
	}
	return n
}

// TestCalls runs the compatibility cases, and checks delays, cancellation, dead letters, redirects,
// idempotency keys and kept results. The subtests share a cluster, and each has its own functions.
func TestCalls(t *testing.T) {
	rec := NewRecords(t)
	functions := compatibilityFunctions()
	for _, name := range []string{"delayed", "dead", "later", "redirects", "keyed", "kept"} {
		functions = append(functions, Function{name: name, annotations: map[string]string{
			"ReplicasMin": "1", "NumberParallelRequest": "4", "NumberParallelRequestPerPod": "4",
			"Configuration": `{"DefaultAsync":{"TimeoutRetries":[1],"HttpStatusRetries":[500]}}`,
		}})
	}
	c := cluster.Start(t, cluster.Options{
		Env:       []string{"QUEUE_MAX_IDEMPOTENCY_KEYS=2", "QUEUE_SHARE_PERCENT=100"},
		Functions: rec.functionsYAML(functions...), Extra: jobWithCallback,
	})
	part := func(name string, test func(*testing.T, AsyncClient)) func(*testing.T) {
		return func(t *testing.T) { test(t, AsyncClient{t, c.With(t), rec, name}) }
	}
	t.Run("without faults", func(t *testing.T) {
		t.Run("contract", func(t *testing.T) {
			t.Parallel()
			testCompatibilityCases(t, c.With(t), rec, len(functions))
		})
		for name, test := range map[string]func(*testing.T, AsyncClient){
			"delayed": testDelayAndCancel, "dead": testDeadLetters, "later": testRetryAfter,
			"redirects": testRedirectedCalls,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel() // they wait most of the time
				part(name, test)(t)
			})
		}
	})
	t.Run("keyed", part("keyed", testIdempotencyKey)) // these two kill the leader
	t.Run("kept", part("kept", testKeptResult))
}

// waitForCounts waits until every queue node reports the counters want for the function, and they balance.
func (a AsyncClient) waitForCounts(function string, want history.Counts) {
	a.t.Helper()
	a.c.Eventually(10*time.Second, "the counters of every node", func() error {
		nodes, err := a.c.Counters()
		if err != nil {
			return err
		}
		for _, node := range nodes {
			if got := node.Functions[function]; !got.Holds() || got != want {
				return fmt.Errorf("%s: %+v, want %+v", node.Node, got, want)
			}
		}
		return nil
	})
}

// counts returns the function's counters on one queue node, or zero if they cannot be read.
func (a AsyncClient) counts(function string) history.Counts {
	nodes, err := a.c.Counters()
	if err != nil || len(nodes) == 0 {
		return history.Counts{}
	}
	return nodes[0].Functions[function]
}

func testDelayAndCancel(t *testing.T, async AsyncClient) {
	start := time.Now()
	delayed := async.submit(async.function, "delayed", "", map[string]string{"SlimFaas-Delay": "3s"})
	cancelled := async.submit(async.function, "cancelled", "", map[string]string{"SlimFaas-Delay": "1h"})
	if s := async.callStatus(delayed); s.State != "Waiting" || s.Tries != 0 {
		t.Errorf("delayed: %+v", s)
	}
	for i, want := range []int{204, 409} {
		if status, body, err := async.c.Do(0, http.MethodDelete, "/async-calls/"+cancelled, nil, nil); status != want || err != nil {
			t.Errorf("cancel %d: %d %s %v, want %d", i, status, body, err, want)
		}
	}
	if s := async.callStatus(cancelled); s.State != "Cancelled" {
		t.Errorf("cancelled: %+v", s)
	}
	async.waitForEnd(delayed, "Succeeded")
	first := async.rec.requests(t, async.function)[0]
	if took := time.UnixMilli(first.AtMs).Sub(start); took < 2900*time.Millisecond || took > 8*time.Second {
		t.Errorf("the delayed call ran after %v, want 3 s", took)
	}
	running := async.submit(async.function, "running", "&ms=3000", nil)
	async.c.Eventually(10*time.Second, "it runs", func() error {
		if async.callStatus(running).State != "Running" {
			return errNotYet
		}
		return nil
	})
	for path, status := range map[string]int{running: 409, "01990000-0000-7000-8000-00000000abcd": 404, "17": 404} {
		wantProblem(t, async.c, http.MethodDelete, "/async-calls/"+path, nil, nil, status)
	}
	async.waitForEnd(running, "Succeeded")
	if n := async.deliveryCount(async.function, "cancelled"); n != 0 {
		t.Errorf("the cancelled call ran %d times", n)
	}
	async.waitForCounts(async.function, history.Counts{Accepted: 3, Succeeded: 2, Cancelled: 1})
}

func testIdempotencyKey(t *testing.T, async AsyncClient) {
	key := map[string]string{"Idempotency-Key": "order 17"}
	ids := make([]string, 8)
	var wg sync.WaitGroup
	for i := range ids { // at the same moment
		wg.Go(func() { _, ids[i], _ = async.send(async.function, "same", "", key) })
	}
	wg.Wait()
	for _, id := range ids {
		if id == "" || id != ids[0] {
			t.Fatalf("one request under one key got ids %q", ids)
		}
	}
	async.waitForEnd(ids[0], "Succeeded")
	if status, id, _ := async.send(async.function, "same", "", key); status != 202 || id != ids[0] {
		t.Errorf("a repeat after the end: %d %s", status, id)
	}
	if status, _, p := async.send(async.function, "other", "", key); status != 422 || p.Outcome != "none" {
		t.Errorf("another request: %d %+v", status, p)
	}
	// The key survives a change of leader.
	leader := async.c.QueueLeader(0)
	async.c.Kill(leader)
	async.c.Eventually(15*time.Second, "a repeat is recognised by the next leader", func() error {
		if status, id, p := async.send(async.function, "same", "", key); status != 202 || id != ids[0] {
			return fmt.Errorf("%d %s %+v", status, id, p)
		}
		return nil
	})
	async.submit(async.function, "second", "", map[string]string{"Idempotency-Key": "b"})
	if status, _, p := async.send(async.function, "third", "", map[string]string{"Idempotency-Key": "c"}); status != 429 || p.Outcome != "none" {
		t.Errorf("a key too many: %d %+v", status, p)
	}
	async.waitForEnd(async.submit(async.function, "unkeyed", "", nil), "Succeeded")
	if n := async.deliveryCount(async.function, "same"); n != 1 {
		t.Errorf("the call ran %d times", n)
	}
	async.c.Eventually(15*time.Second, "all ended", func() error {
		if v := async.counts(async.function); v.Succeeded != 3 {
			return fmt.Errorf("%+v", v)
		}
		return nil
	})
	async.waitForCounts(async.function, history.Counts{Accepted: 3, Succeeded: 3})
}

func testKeptResult(t *testing.T, async AsyncClient) {
	keep := map[string]string{"SlimFaas-Keep-Result": "1h"}
	id := async.submit(async.function, "kept", "&status=203", keep)
	large := async.submit(async.function, "large", "&bytes=1048576", keep)
	larger := async.submit(async.function, "larger", "&bytes=1048577", keep)
	bad := async.submit(async.function, "bad", "&status=404", keep)
	slow := async.submit(async.function, "slow", "&ms=2000", keep)
	plain := async.submit(async.function, "plain", "", nil)
	wantProblem(t, async.c, http.MethodGet, "/async-calls/"+slow+"/result", nil, nil, 409)
	async.waitForEnd(id, "Succeeded")
	result := func(id string) (int, http.Header, []byte) {
		status, header, body, err := async.c.Send(0, http.MethodGet, "/async-calls/"+id+"/result", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return status, header, body
	}
	if status, header, body := result(id); status != 203 || header.Get("X-Replica") != "0" || !strings.HasPrefix(string(body), "0 ") {
		t.Errorf("result: %d %v %q", status, header, body)
	}
	async.waitForEnd(large, "Succeeded")
	if status, header, body := result(large); status != 200 || len(body) != 1<<20 || header.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("result of 1 MiB: %d %v, %d bytes", status, header, len(body))
	}
	async.waitForEnd(larger, "Succeeded")
	if p := wantProblem(t, async.c, http.MethodGet, "/async-calls/"+larger+"/result", nil, nil, 404); !strings.Contains(p.Detail, "1 MiB") {
		t.Errorf("one byte more: %+v", p)
	}
	async.waitForEnd(bad, "Dead")
	if status, _, _ := result(bad); status != 404 || async.callStatus(bad).State != "Dead" {
		t.Errorf("result of a dead call: %d", status)
	}
	async.waitForEnd(plain, "Succeeded")
	wantProblem(t, async.c, http.MethodGet, "/async-calls/"+plain+"/result", nil, nil, 404)
	async.c.Kill(async.c.QueueLeader(0))
	async.c.Eventually(15*time.Second, "the next leader has the result", func() error {
		if status, _, body := result(large); status != 200 || len(body) != 1<<20 {
			return fmt.Errorf("%d, %d bytes", status, len(body))
		}
		return nil
	})
}

func testDeadLetters(t *testing.T, async AsyncClient) {
	// Three calls become dead letters: one exceeds its maximum age before it is due, one is rejected, and one
	// fails twice.
	aged := async.submit(async.function, "aged", "", map[string]string{"SlimFaas-Max-Age": "1s", "SlimFaas-Delay": "30s"})
	if s := async.waitForEnd(aged, "Dead"); s.Tries != 0 || s.LastError == nil || !strings.Contains(*s.LastError, "expired") {
		t.Errorf("over its age: %+v", s)
	}
	refused := async.submit(async.function, "refused", "&first=400", nil)
	async.waitForEnd(refused, "Dead")
	failing := async.submit(async.function, "failing", "&status=500", nil)
	if s := async.waitForEnd(failing, "Dead"); s.Tries != 2 {
		t.Errorf("failing: %+v", s)
	}
	var list []CallStatus
	async.getJSON("/dead-letters/"+async.function, &list)
	if len(list) != 3 || list[0].ID != failing || list[1].ID != refused || list[2].ID != aged || list[0].LastError == nil || *list[0].LastError != "status 500" {
		t.Fatalf("dead letters, newest first: %+v", list)
	}
	var page []CallStatus
	async.getJSON("/dead-letters/"+async.function+"?limit=1&after="+failing, &page)
	if len(page) != 1 || page[0].ID != refused {
		t.Errorf("second page of one: %+v", page)
	}
	if n := async.adminRequest(http.MethodPost, "/dead-letters/"+async.function+"/redrive?id="+refused)["Redriven"]; n != 1 {
		t.Errorf("redriven %d", n)
	}
	if s := async.waitForEnd(refused, "Succeeded"); s.Tries != 1 {
		t.Errorf("redriven: %+v", s)
	}
	if n := async.adminRequest(http.MethodPost, "/dead-letters/"+async.function+"/redrive")["Redriven"]; n != 2 {
		t.Errorf("redriven %d", n)
	}
	async.waitForEnd(aged, "Succeeded") // a redrive ignores the maximum age
	if s := async.waitForEnd(failing, "Dead"); s.Tries != 2 {
		t.Errorf("redriven and dead again: %+v", s)
	}
	if n := async.adminRequest(http.MethodDelete, "/dead-letters/"+async.function)["Purged"]; n != 1 {
		t.Errorf("purged %d", n)
	}
	if status := async.getJSON("/async-calls/"+failing, nil); status != 404 {
		t.Errorf("a purged call: %d", status)
	}
	async.getJSON("/dead-letters/"+async.function, &list)
	if len(list) != 0 {
		t.Errorf("left: %+v", list)
	}
	async.waitForCounts(async.function, history.Counts{Accepted: 3, Redriven: 3, Succeeded: 2, Dead: 4})
}

func testRetryAfter(t *testing.T, async AsyncClient) {
	for _, status := range []string{"429", "503"} {
		id := async.submit(async.function, status, "&after=3&first="+status, nil)
		s := async.waitForEnd(id, "Succeeded")
		if s.Tries != 1 {
			t.Errorf("%s with Retry-After used up an attempt: %+v", status, s)
		}
		var at []int64
		for _, record := range async.rec.requests(t, async.function) {
			if requestKey(record) == status {
				at = append(at, record.AtMs)
			}
		}
		if len(at) != 2 || at[1]-at[0] < 2900 || at[1]-at[0] > 8000 {
			t.Errorf("%s: ran at %v, want 3 s apart", status, at)
		}
	}
	async.waitForCounts(async.function, history.Counts{Accepted: 2, Succeeded: 2})
}
