package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// CallStatus is the status of an async call, as returned by /async-calls and, for calls that failed
// permanently, by /dead-letters. Tries is the number of delivery attempts so far, and LastStatus and
// LastError describe the most recent one.
type CallStatus struct {
	ID         string `json:"Id"`
	Function   string
	State      string
	Tries      int
	MaxTries   int
	LastStatus *int
	LastError  *string
}

// AsyncClient submits async calls through the first edge and inspects their state. The called functions run the
// recorder, a test server that logs every request; Records reads those logs.
type AsyncClient struct {
	T        *testing.T
	Cluster  *cluster.Cluster
	Records  Records
	Function string // the function that this test or subtest uses
}

// Send submits an async call. callLabel, chosen by the test, is sent as the query parameter "key" and
// identifies the call in the function's request log. extraQuery is appended to the URL, so it must start with
// "&". Send returns the response status, the call's id, and the error body if the call was rejected.
func (a AsyncClient) Send(
	function, callLabel, extraQuery string, header map[string]string,
) (status int, id string, problem Problem) {
	a.T.Helper()
	h := http.Header{}
	for k, v := range header {
		h.Set(k, v)
	}
	status, respHeader, body, err := a.Cluster.Send(0, http.MethodPost,
		"/async-function/"+function+"/work?key="+callLabel+extraQuery, h, []byte(callLabel))
	if err != nil {
		a.T.Fatalf("call %s: %v", callLabel, err)
	}
	_ = json.Unmarshal(body, &problem)
	return status, respHeader.Get("SlimFaas-Element-Id"), problem
}

// Submit is like Send but fails the test unless the call is accepted.
func (a AsyncClient) Submit(function, callLabel, extraQuery string, header map[string]string) (id string) {
	a.T.Helper()
	status, id, problem := a.Send(function, callLabel, extraQuery, header)
	if status != http.StatusAccepted || id == "" {
		a.T.Fatalf("call %s: %d %+v", callLabel, status, problem)
	}
	return id
}

// GetJSON sends a GET request and returns the status. If it is 200, the body is decoded into out, unless
// that is nil.
func (a AsyncClient) GetJSON(path string, out any) int {
	a.T.Helper()
	status, body, err := a.Cluster.Get(0, path)
	if err != nil {
		a.T.Fatalf("GET %s: %v", path, err)
	}
	if status == http.StatusOK && out != nil {
		if err := json.Unmarshal(body, out); err != nil {
			a.T.Fatalf("GET %s: %s: %v", path, body, err)
		}
	}
	return status
}

// CallStatus returns the current status of a call.
func (a AsyncClient) CallStatus(id string) (s CallStatus) {
	a.T.Helper()
	if status := a.GetJSON("/async-calls/"+id, &s); status != http.StatusOK {
		a.T.Fatalf("status of %s: %d", id, status)
	}
	return s
}

// WaitForFinalState long-polls until a call has finished, and checks that it has the given state.
func (a AsyncClient) WaitForFinalState(id, state string) (s CallStatus) {
	a.T.Helper()
	if status := a.GetJSON("/async-calls/"+id+"?wait=60s", &s); status != http.StatusOK || s.State != state {
		a.T.Fatalf("call %s: %d %+v, want %s", id, status, s, state)
	}
	return s
}

// AdminRequest sends an operator request, such as one that requeues dead letters. It returns the JSON
// response, which holds the numbers of affected calls.
func (a AsyncClient) AdminRequest(method, path string) (counts map[string]int) {
	a.T.Helper()
	status, body, err := a.Cluster.Do(0, method, path, nil, nil)
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &counts) != nil {
		a.T.Fatalf("%s %s: %d %s %v", method, path, status, body, err)
	}
	return counts
}

// DeliveryCount returns how many times the function has received the call with this label.
func (a AsyncClient) DeliveryCount(function, callLabel string) (n int) {
	for _, record := range a.Records.Requests(a.T, function) {
		if RequestKey(record) == callLabel {
			n++
		}
	}
	return n
}

// WaitForCounts waits until every queue node reports wantCounts for the function, and the counts balance:
// every accepted call has either finished or is still in the queue.
func (a AsyncClient) WaitForCounts(function string, wantCounts history.Counts) {
	a.T.Helper()
	a.Cluster.Eventually(10*time.Second, "the counters of every node", func() error {
		nodes, err := a.Cluster.Counters()
		if err != nil {
			return err
		}
		for _, node := range nodes {
			if got := node.Functions[function]; !got.IsConserved() || got != wantCounts {
				return fmt.Errorf("%s: %+v, want %+v", node.Node, got, wantCounts)
			}
		}
		return nil
	})
}

// Counts returns the function's numbers of async calls by state, as the first queue node reports them. They
// are zero if the metrics cannot be read.
func (a AsyncClient) Counts(function string) history.Counts {
	nodes, err := a.Cluster.Counters()
	if err != nil || len(nodes) == 0 {
		return history.Counts{}
	}
	return nodes[0].Functions[function]
}
