package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestCalls runs the compatibility cases, and checks delays, cancellation, dead letters, redirects,
// idempotency keys and kept results. The subtests share a cluster, and each has its own functions.
func TestCalls(t *testing.T) {
	parallelAfterSharedCluster(t)
	rec := harness.NewRecords(t)
	functions := compatibilityFunctions()
	for _, name := range []string{"delayed", "dead", "later", "redirects", "keyed", "kept"} {
		functions = append(functions, harness.Function{
			Name: name,
			Annotations: map[string]string{
				"ReplicasMin": "1", "NumberParallelRequest": "4", "NumberParallelRequestPerPod": "4",
				"Configuration": `{"DefaultAsync":{"TimeoutRetries":[1],"HttpStatusRetries":[500]}}`,
			},
		})
	}
	c := cluster.Start(t, cluster.Options{
		Env:       []string{"QUEUE_MAX_IDEMPOTENCY_KEYS=2", "QUEUE_SHARE_PERCENT=100"},
		Functions: rec.FunctionsYAML(functions...),
		Extra:     jobWithCallback,
	})
	subtestFor := func(name string, test func(*testing.T, harness.AsyncClient)) func(*testing.T) {
		return func(t *testing.T) {
			test(t, harness.AsyncClient{T: t, Cluster: c.With(t), Records: rec, Function: name})
		}
	}
	t.Run("without faults", func(t *testing.T) {
		t.Run("contract", func(t *testing.T) {
			t.Parallel()
			testCompatibilityCases(t, c.With(t), rec, len(functions))
		})
		for name, test := range map[string]func(*testing.T, harness.AsyncClient){
			"delayed": testDelayAndCancel, "dead": testDeadLetters, "later": testRetryAfter,
			"redirects": testRedirectedCalls,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel() // these subtests spend most of their time waiting
				subtestFor(name, test)(t)
			})
		}
	})
	t.Run("keyed", subtestFor("keyed", testIdempotencyKey)) // this subtest and the next kill the queue leader
	t.Run("kept", subtestFor("kept", testKeptResult))
}

func testDelayAndCancel(t *testing.T, async harness.AsyncClient) {
	start := time.Now()
	delayedID := async.Submit(async.Function, "delayed", "", map[string]string{"SlimFaas-Delay": "3s"})
	cancelledID := async.Submit(async.Function, "cancelled", "", map[string]string{"SlimFaas-Delay": "1h"})
	if s := async.CallStatus(delayedID); (s.State != "Waiting" || s.Tries != 0) && time.Since(start) < 3*time.Second {
		t.Errorf("delayed call = %+v, want Waiting with no attempts", s)
	}
	for i, want := range []int{204, 409} {
		if status, body, err := async.Cluster.Do(0, http.MethodDelete, "/async-calls/"+cancelledID, nil,
			nil); status != want || err != nil {
			t.Errorf("cancel %d: %d %s %v, want %d", i, status, body, err, want)
		}
	}
	if s := async.CallStatus(cancelledID); s.State != "Cancelled" {
		t.Errorf("cancelled call = %+v, want the state Cancelled", s)
	}
	async.WaitForFinalState(delayedID, "Succeeded")
	firstDelivery := async.Records.Requests(t, async.Function)[0]
	elapsed := time.UnixMilli(firstDelivery.AtMs).Sub(start)
	testkit.CheckDuration(t, "delayed_call", elapsed, 8*time.Second)
	if elapsed < 2900*time.Millisecond {
		t.Errorf("the delayed call ran after %v, want 3 s", elapsed)
	}
	hold := harness.NewHold(t)
	runningID := async.Submit(async.Function, "running", hold.Query(), nil)
	async.Cluster.Eventually(10*time.Second, "it runs", func() error {
		if async.CallStatus(runningID).State != "Running" {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	for path, status := range map[string]int{runningID: 409, "01990000-0000-7000-8000-00000000abcd": 404, "17": 404} {
		harness.ExpectProblem(t, async.Cluster, http.MethodDelete, "/async-calls/"+path, nil, nil, status)
	}
	hold.Release()
	async.WaitForFinalState(runningID, "Succeeded")
	if n := async.DeliveryCount(async.Function, "cancelled"); n != 0 {
		t.Errorf("the cancelled call ran %d times", n)
	}
	async.WaitForCounts(async.Function, history.Counts{Accepted: 3, Succeeded: 2, Cancelled: 1})
}

func testIdempotencyKey(t *testing.T, async harness.AsyncClient) {
	keyHeader := map[string]string{"Idempotency-Key": "order 17"}
	ids := make([]string, 8)
	var wg sync.WaitGroup
	for i := range ids { // at the same moment
		wg.Go(func() { _, ids[i], _ = async.Send(async.Function, "same", "", keyHeader) })
	}
	wg.Wait()
	for _, id := range ids {
		if id == "" || id != ids[0] {
			t.Fatalf("one request under one key got ids %q", ids)
		}
	}
	async.WaitForFinalState(ids[0], "Succeeded")
	if status, id, _ := async.Send(async.Function, "same", "", keyHeader); status != 202 || id != ids[0] {
		t.Errorf("a repeat after the end: %d %s", status, id)
	}
	if status, _, p := async.Send(async.Function, "other", "", keyHeader); status != 422 || p.Outcome != "none" {
		t.Errorf("another request: %d %+v", status, p)
	}
	// The key survives a change of leader.
	leader := async.Cluster.QueueLeader(0)
	async.Cluster.Kill(leader)
	async.Cluster.Eventually(15*time.Second, "a repeat is recognised by the next leader", func() error {
		if status, id, p := async.Send(async.Function, "same", "", keyHeader); status != 202 || id != ids[0] {
			return fmt.Errorf("%d %s %+v", status, id, p)
		}
		return nil
	})
	async.Submit(async.Function, "second", "", map[string]string{"Idempotency-Key": "b"})
	if status, _, p := async.Send(async.Function, "third", "",
		map[string]string{"Idempotency-Key": "c"}); status != 429 || p.Outcome != "none" {
		t.Errorf("a key beyond the limit: %d %+v", status, p)
	}
	async.WaitForFinalState(async.Submit(async.Function, "unkeyed", "", nil), "Succeeded")
	if n := async.DeliveryCount(async.Function, "same"); n != 1 {
		t.Errorf("the call ran %d times", n)
	}
	async.Cluster.Eventually(15*time.Second, "all ended", func() error {
		if v := async.Counts(async.Function); v.Succeeded != 3 {
			return fmt.Errorf("%+v", v)
		}
		return nil
	})
	async.WaitForCounts(async.Function, history.Counts{Accepted: 3, Succeeded: 3})
}

func testKeptResult(t *testing.T, async harness.AsyncClient) {
	keepResultHeader := map[string]string{"SlimFaas-Keep-Result": "1h"}
	id := async.Submit(async.Function, "kept", "&status=203", keepResultHeader)
	atLimitID := async.Submit(async.Function, "large", "&bytes=1048576", keepResultHeader)
	overLimitID := async.Submit(async.Function, "larger", "&bytes=1048577", keepResultHeader)
	failedID := async.Submit(async.Function, "bad", "&status=404", keepResultHeader)
	hold := harness.NewHold(t)
	slowID := async.Submit(async.Function, "slow", hold.Query(), keepResultHeader)
	notKeptID := async.Submit(async.Function, "plain", "", nil)
	harness.ExpectProblem(t, async.Cluster, http.MethodGet, "/async-calls/"+slowID+"/result", nil, nil, 409)
	hold.Release()
	async.WaitForFinalState(slowID, "Succeeded")
	async.WaitForFinalState(id, "Succeeded")
	fetchResult := func(id string) (int, http.Header, []byte) {
		status, header, body, err := async.Cluster.Send(0, http.MethodGet, "/async-calls/"+id+"/result", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return status, header, body
	}
	if status, header, body := fetchResult(id); status != 203 || header.Get("X-Replica") != "0" ||
		!strings.HasPrefix(string(body), "0 ") {
		t.Errorf(`result of the call = %d %v %q, want 203 with X-Replica: 0 and a body that begins with "0 "`,
			status, header, body)
	}
	async.WaitForFinalState(atLimitID, "Succeeded")
	if status, header, body := fetchResult(atLimitID); status != 200 || len(body) != 1<<20 ||
		header.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("result of 1 MiB: %d %v, %d bytes", status, header, len(body))
	}
	async.WaitForFinalState(overLimitID, "Succeeded")
	if p := harness.ExpectProblem(t, async.Cluster, http.MethodGet, "/async-calls/"+overLimitID+"/result", nil, nil,
		404); !strings.Contains(p.Detail, "1 MiB") {
		t.Errorf("one byte more: %+v", p)
	}
	async.WaitForFinalState(failedID, "Dead")
	if status, _, _ := fetchResult(failedID); status != 404 || async.CallStatus(failedID).State != "Dead" {
		t.Errorf("result of a dead call: %d", status)
	}
	async.WaitForFinalState(notKeptID, "Succeeded")
	harness.ExpectProblem(t, async.Cluster, http.MethodGet, "/async-calls/"+notKeptID+"/result", nil, nil, 404)
	async.Cluster.Kill(async.Cluster.QueueLeader(0))
	async.Cluster.Eventually(15*time.Second, "the next leader has the result", func() error {
		if status, _, body := fetchResult(atLimitID); status != 200 || len(body) != 1<<20 {
			return fmt.Errorf("%d, %d bytes", status, len(body))
		}
		return nil
	})
}

func testDeadLetters(t *testing.T, async harness.AsyncClient) {
	// Three calls become dead letters: one exceeds its maximum age before it is due, one is rejected, and one
	// fails twice.
	expiredID := async.Submit(async.Function, "aged", "", map[string]string{
		"SlimFaas-Max-Age": "1s", "SlimFaas-Delay": "30s",
	})
	if s := async.WaitForFinalState(expiredID, "Dead"); s.Tries != 0 || s.LastError == nil ||
		!strings.Contains(*s.LastError, "expired") {
		t.Errorf("expired call: %+v", s)
	}
	rejectedID := async.Submit(async.Function, "refused", "&first=400", nil)
	async.WaitForFinalState(rejectedID, "Dead")
	failingID := async.Submit(async.Function, "failing", "&status=500", nil)
	if s := async.WaitForFinalState(failingID, "Dead"); s.Tries != 2 {
		t.Errorf("failing call = %+v, want 2 attempts", s)
	}
	var deadLetters []harness.CallStatus
	async.GetJSON("/dead-letters/"+async.Function, &deadLetters)
	if len(deadLetters) != 3 || deadLetters[0].ID != failingID || deadLetters[1].ID != rejectedID ||
		deadLetters[2].ID != expiredID ||
		deadLetters[0].LastError == nil || *deadLetters[0].LastError != "status 500" {
		t.Fatalf("dead letters, newest first: %+v", deadLetters)
	}
	var page []harness.CallStatus
	async.GetJSON("/dead-letters/"+async.Function+"?limit=1&after="+failingID, &page)
	if len(page) != 1 || page[0].ID != rejectedID {
		t.Errorf("second page of one: %+v", page)
	}
	if n := async.AdminRequest(http.MethodPost,
		"/dead-letters/"+async.Function+"/redrive?id="+rejectedID)["Redriven"]; n != 1 {
		t.Errorf("redrive of one call: Redriven = %d, want 1", n)
	}
	if s := async.WaitForFinalState(rejectedID, "Succeeded"); s.Tries != 1 {
		t.Errorf("redriven call = %+v, want 1 attempt", s)
	}
	if n := async.AdminRequest(http.MethodPost, "/dead-letters/"+async.Function+"/redrive")["Redriven"]; n != 2 {
		t.Errorf("redrive of all calls: Redriven = %d, want 2", n)
	}
	async.WaitForFinalState(expiredID, "Succeeded") // requeueing a dead letter (a redrive) ignores the maximum age
	if s := async.WaitForFinalState(failingID, "Dead"); s.Tries != 2 {
		t.Errorf("redriven and dead again: %+v", s)
	}
	if n := async.AdminRequest(http.MethodDelete, "/dead-letters/"+async.Function)["Purged"]; n != 1 {
		t.Errorf("purge of the dead letters: Purged = %d, want 1", n)
	}
	if status := async.GetJSON("/async-calls/"+failingID, nil); status != 404 {
		t.Errorf("a purged call: %d", status)
	}
	async.GetJSON("/dead-letters/"+async.Function, &deadLetters)
	if len(deadLetters) != 0 {
		t.Errorf("remaining dead letters = %+v, want none", deadLetters)
	}
	async.WaitForCounts(async.Function, history.Counts{Accepted: 3, Redriven: 3, Succeeded: 2, Dead: 4})
}

func testRetryAfter(t *testing.T, async harness.AsyncClient) {
	for _, status := range []string{"429", "503"} {
		id := async.Submit(async.Function, status, "&after=3&first="+status, nil)
		s := async.WaitForFinalState(id, "Succeeded")
		if s.Tries != 1 {
			t.Errorf("%s with Retry-After used up an attempt: %+v", status, s)
		}
		var deliveredAtMs []int64
		for _, record := range async.Records.Requests(t, async.Function) {
			if harness.RequestKey(record) == status {
				deliveredAtMs = append(deliveredAtMs, record.AtMs)
			}
		}
		if len(deliveredAtMs) != 2 || deliveredAtMs[1]-deliveredAtMs[0] < 2900 {
			t.Fatalf("%s: ran at %v, want 3 s apart", status, deliveredAtMs)
		}
		retryDelay := time.Duration(deliveredAtMs[1]-deliveredAtMs[0]) * time.Millisecond
		testkit.CheckDuration(t, "retry_after_"+status, retryDelay, 8*time.Second)
	}
	async.WaitForCounts(async.Function, history.Counts{Accepted: 2, Succeeded: 2})
}
