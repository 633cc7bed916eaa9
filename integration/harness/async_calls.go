package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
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
	T        *testing.T
	Cluster  *cluster.Cluster
	Records  Records
	Function string // the function that this test or subtest uses
}

// Send submits an async call identified by key. query is appended to the URL, so it must start with "&". It
// returns the response status, the call's id, and the problem if the call was rejected.
func (a AsyncClient) Send(function, key, query string, header map[string]string) (status int, id string, p Problem) {
	a.T.Helper()
	h := http.Header{}
	for k, v := range header {
		h.Set(k, v)
	}
	status, respHeader, body, err := a.Cluster.Send(0, http.MethodPost,
		"/async-function/"+function+"/work?key="+key+query, h, []byte(key))
	if err != nil {
		a.T.Fatalf("call %s: %v", key, err)
	}
	_ = json.Unmarshal(body, &p)
	return status, respHeader.Get("SlimFaas-Element-Id"), p
}

// Submit is like send but fails the test unless the call is accepted.
func (a AsyncClient) Submit(function, key, query string, header map[string]string) (id string) {
	a.T.Helper()
	status, id, p := a.Send(function, key, query, header)
	if status != http.StatusAccepted || id == "" {
		a.T.Fatalf("call %s: %d %+v", key, status, p)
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

// WaitForEnd long-polls until a call has finished, and checks that it has the given state.
func (a AsyncClient) WaitForEnd(id, state string) (s CallStatus) {
	a.T.Helper()
	if status := a.GetJSON("/async-calls/"+id+"?wait=30s", &s); status != http.StatusOK || s.State != state {
		a.T.Fatalf("call %s: %d %+v, want %s", id, status, s, state)
	}
	return s
}

// AdminRequest sends an operator request, such as a redrive, and returns the counts in its response.
func (a AsyncClient) AdminRequest(method, path string) (count map[string]int) {
	a.T.Helper()
	status, body, err := a.Cluster.Do(0, method, path, nil, nil)
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &count) != nil {
		a.T.Fatalf("%s %s: %d %s %v", method, path, status, body, err)
	}
	return count
}

// DeliveryCount returns how many times the function has received the call with this key.
func (a AsyncClient) DeliveryCount(function, key string) (n int) {
	for _, record := range a.Records.Requests(a.T, function) {
		if RequestKey(record) == key {
			n++
		}
	}
	return n
}

// WaitForCounts waits until every queue node reports the counters want for the function, and they balance.
func (a AsyncClient) WaitForCounts(function string, want history.Counts) {
	a.T.Helper()
	a.Cluster.Eventually(10*time.Second, "the counters of every node", func() error {
		nodes, err := a.Cluster.Counters()
		if err != nil {
			return err
		}
		for _, node := range nodes {
			if got := node.Functions[function]; !got.IsConserved() || got != want {
				return fmt.Errorf("%s: %+v, want %+v", node.Node, got, want)
			}
		}
		return nil
	})
}

// Counts returns the function's counters on one queue node, or zero if they cannot be read.
func (a AsyncClient) Counts(function string) history.Counts {
	nodes, err := a.Cluster.Counters()
	if err != nil || len(nodes) == 0 {
		return history.Counts{}
	}
	return nodes[0].Functions[function]
}
