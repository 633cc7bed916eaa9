package e2e

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestCallFeedback(t *testing.T) {
	parallelAfterSharedCluster(t)
	records := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Functions: records.FunctionsYAML(harness.Function{Name: "shop"})})
	async := harness.AsyncClient{T: t, Cluster: c, Records: records, Function: "shop"}
	testDuplicateAndCallbackHeaders(t, async)
	testLastResponseIsForOperators(t, async)
}

func testDuplicateAndCallbackHeaders(t *testing.T, async harness.AsyncClient) {
	send := func(method, path string, header http.Header, body []byte, wantStatus int) http.Header {
		t.Helper()
		status, responseHeader, responseBody, err := async.Cluster.Send(0, method, path, header, body)
		if err := harness.CheckStatus(status, wantStatus, responseBody, err); err != nil {
			t.Fatal(err)
		}
		return responseHeader
	}
	var id string
	for key, body := range map[string][]byte{"small": []byte("7"), "uploaded": make([]byte, 2<<20)} {
		submit := func(wantDuplicate, wantState string) {
			t.Helper()
			header := send(http.MethodPost, "/async-function/"+async.Function+"/remind",
				http.Header{"Idempotency-Key": {key}, "Slimfaas-Delay": {"1h"}}, body, http.StatusAccepted)
			if header.Get("SlimFaas-Duplicate") != wantDuplicate || header.Get("SlimFaas-Call-State") != wantState {
				t.Errorf("%s body: got %v, want duplicate %q in state %q", key, header, wantDuplicate, wantState)
			}
			id = header.Get("SlimFaas-Element-Id")
		}
		submit("", "")
		submit("true", "Waiting")
		send(http.MethodDelete, "/async-calls/"+id, nil, nil, http.StatusNoContent)
		submit("true", "Cancelled")
	}
	for word, wantsWarning := range map[string]bool{"success": false, "ERROR": false, "succeeded": true} {
		header := send(http.MethodPost, "/async-function-callback/"+async.Function+"/"+id+"/"+word, nil, nil, http.StatusOK)
		if warning := header.Get("Warning"); strings.Contains(warning, word) != wantsWarning {
			t.Errorf("the callback %q got the warning %q", word, warning)
		}
	}
}

func testLastResponseIsForOperators(t *testing.T, async harness.AsyncClient) {
	const failOnce = "&first=400&bytes=3000"
	want := strings.Repeat("x", 1024)
	id := async.Submit(async.Function, "plain", failOnce, nil)
	async.WaitForFinalState(id, "Dead")
	keptID := async.Submit(async.Function, "kept", failOnce, map[string]string{"SlimFaas-Keep-Result": "1h"})
	async.WaitForFinalState(keptID, "Dead")

	type call struct{ LastResponse string }
	var list []call
	async.GetJSON("/dead-letters/"+async.Function, &list)
	if len(list) != 2 || list[0].LastResponse != want || list[1].LastResponse != want {
		t.Errorf("dead letters: %+v", list)
	}
	for _, path := range []string{"/async-calls/" + id, "/async-calls/" + id + "/result"} {
		_, _, body, err := async.Cluster.Send(0, http.MethodGet, path, nil, nil)
		if err != nil || strings.Contains(string(body), "xxxx") {
			t.Errorf("%s, which callers can read: %s, %v", path, body, err)
		}
	}
	var dead, redriven call
	async.GetJSON("/async-calls/"+id+"/details", &dead)
	async.AdminRequest(http.MethodPost, "/dead-letters/"+async.Function+"/redrive?id="+id)
	async.WaitForFinalState(id, "Succeeded")
	async.GetJSON("/async-calls/"+id+"/details", &redriven)
	if dead.LastResponse != want || redriven.LastResponse != "" {
		t.Errorf("details: %+v, and after a redrive %+v", dead, redriven)
	}
}
