package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const asyncRetryConfigJSON = `{"DefaultAsync":{"TimeoutRetries":[1,1],"HttpStatusRetries":[500,502,503]}}`

// compatibilityFunctions returns the functions that testCompatibilityCases needs.
func compatibilityFunctions() []harness.Function {
	return []harness.Function{
		{Name: "fibonacci", Annotations: map[string]string{
			"PathsStartWithVisibility": "Public:/compute,/noprefix,Private:/private", "Configuration": asyncRetryConfigJSON,
			"TimeoutSecondBeforeSetReplicasMin": "600",
		}},
		{Name: "sleeper"}, {Name: "other"},
		{
			Name: "accepting", Annotations: map[string]string{
				"Configuration": `{"DefaultAsync":{"TimeoutRetries":[0],"WaitForCallback":false}}`,
			},
		},
		{Name: "impatient", Annotations: map[string]string{
			"Configuration": `{"DefaultAsync":{"HttpTimeout":3,"TimeoutRetries":[1,1,1,1,1,1,1,1,1,1]}}`,
		}},
		{Name: "gateway", Annotations: map[string]string{"Configuration": `{"DefaultAsync":{"TimeoutRetries":[0]}}`}},
	}
}

// testCompatibilityCases checks the externally visible behaviour that callers of SlimFaas for .NET rely on.
// functionCount is the number of functions in the cluster.
//
// Labels such as A12 are the numbers of the compatibility cases. The remaining cases are unit tests, or are
// listed in docs/reference/compatibility.md with the reason for the difference.
func testCompatibilityCases(t *testing.T, c *cluster.Cluster, records harness.Records, functionCount int) {
	lastRequest := func() harness.Record {
		all := records.Requests(t, "fibonacci")
		if len(all) == 0 {
			return harness.Record{}
		}
		return all[len(all)-1]
	}
	expectGetStatus := func(t *testing.T, path string, want int) {
		t.Helper()
		status, body, err := c.Get(0, path)
		if err := harness.CheckStatus(status, want, body, err); err != nil {
			t.Errorf("status of GET %s: %v", path, err)
		}
	}
	t.Run("A1 A2 A3 A4 routing by name and path", func(t *testing.T) {
		expectGetStatus(t, "/function/fibonacci/compute", 200)
		expectGetStatus(t, "/function/fibonacci/noprefix", 200)
		expectGetStatus(t, "/function/fibonacci/download", 200)
		expectGetStatus(t, "/function/wrong/download", 404)
	})
	t.Run("A12 methods and headers are forwarded", func(t *testing.T) {
		for _, m := range []string{"GET", "POST", "DELETE", "PATCH", "HEAD", "PUT", "OPTIONS"} {
			status, body, err := c.Do(0, m, "/function/fibonacci/x?m="+m, http.Header{
				"Authorization": {"bearer value1"}, "X-Slimfaas-Job": {"forged"}, "Slimfaas-Element-Id": {"forged"},
			}, nil)
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("%s /function/fibonacci/x: %v", m, err)
			}
			r := lastRequest()
			if r.Method != m {
				t.Errorf("forwarded method = %s, want %s", r.Method, m)
			}
			if got := r.Header.Get("Authorization"); got != "bearer value1" {
				t.Errorf(`%s: forwarded Authorization = %q, want "bearer value1"`, m, got)
			}
			if r.Header.Get("X-Slimfaas-Job") != "" || r.Header.Get("Slimfaas-Element-Id") != "" {
				t.Errorf("%s: forwarded header = %v, want no X-Slimfaas-Job and no Slimfaas-Element-Id", m, r.Header)
			}
		}
	})
	t.Run("A16 client abort cancels the call", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		hold := harness.NewHold(t)
		req, _ := http.NewRequestWithContext(ctx, "GET", c.URL(0)+"/function/fibonacci/abort?ms=0"+hold.Query(), nil)
		result := make(chan error, 1)
		go func() {
			res, err := cluster.Client.Do(req)
			if err == nil {
				_ = res.Body.Close()
			}
			result <- err
		}()
		hold.WaitForCalls(records, "fibonacci", 1)
		cancel()
		if err := harness.Receive(t, result); !errors.Is(err, context.Canceled) {
			t.Fatalf("the aborted call ended with %v", err)
		}
		c.Eventually(3*time.Second, "the function notices", func() error {
			for _, r := range records.All(t, "fibonacci") {
				if r.Phase == "end" && r.Aborted && strings.HasPrefix(r.URI, "/abort") {
					return nil
				}
			}
			return harness.ErrConditionNotMet
		})
	})
	t.Run("A22 path and query arrive as they were sent", func(t *testing.T) {
		address := strings.TrimPrefix(c.URL(0), "http://")
		for _, target := range []string{
			"/a/b/", "/a%20b?q=%20", "/a%2Fb", "/a//b", "/a%23b?x=1/", "/?q=1", "/a;b=c", "/%E2%82%AC", "/a%25b",
		} {
			if got := sendRawRequest(t, address, "GET", "/function/fibonacci"+target); got != 200 {
				t.Errorf("GET /function/fibonacci%s = %d, want 200", target, got)
			} else if r := lastRequest(); r.URI != target {
				t.Errorf("sent %s, the function saw %s", target, r.URI)
			}
		}
	})
	t.Run("A17 a large body arrives byte for byte", func(t *testing.T) {
		body := make([]byte, 3<<20)
		random := rand.NewChaCha8([32]byte{1})
		_, _ = random.Read(body)
		text := []byte(fmt.Sprintf("%x", body))[:3<<20]
		// MultiReader hides the length, so the body is sent with chunked encoding.
		req, _ := http.NewRequestWithContext(t.Context(), "POST", c.URL(0)+"/function/fibonacci/large",
			io.MultiReader(bytes.NewReader(text)))
		res, err := cluster.Client.Do(req)
		if err != nil {
			t.Fatalf("chunked POST /function/fibonacci/large: %v", err)
		}
		if res.StatusCode != 200 {
			t.Fatalf("chunked POST /function/fibonacci/large = %d, want 200", res.StatusCode)
		}
		_ = res.Body.Close()
		if sha256.Sum256([]byte(lastRequest().Body)) != sha256.Sum256(text) {
			t.Errorf("%d bytes arrived, not the %d that were sent", len(lastRequest().Body), len(text))
		}
	})
	t.Run("A24 TRACE is refused", func(t *testing.T) {
		if got := sendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), "TRACE", "/function/fibonacci/x"); got != 405 {
			t.Errorf("TRACE: %d, want 405", got)
		}
	})
	waitForDeliveries := func(t *testing.T, key string, attempts int) []harness.Record {
		t.Helper()
		var got []harness.Record
		c.Eventually(20*time.Second, fmt.Sprintf("%d deliveries of %s", attempts, key), func() error {
			got = nil
			for _, r := range records.Requests(t, "fibonacci") {
				if harness.RequestKey(r) == key {
					got = append(got, r)
				}
			}
			if len(got) < attempts {
				return fmt.Errorf("%d", len(got))
			}
			return nil
		})
		return got
	}
	getCall := func(id string) (map[string]any, error) {
		status, body, err := c.Get(0, "/async-calls/"+id)
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			return nil, err
		}
		var call map[string]any
		return call, json.Unmarshal(body, &call)
	}
	waitForState := func(t *testing.T, id, state string) map[string]any {
		t.Helper()
		var call map[string]any
		c.Eventually(20*time.Second, id+" is "+state, func() error {
			var err error
			call, err = getCall(id)
			if err != nil {
				return err
			}
			if call["State"] != state {
				return fmt.Errorf("%v", call)
			}
			return nil
		})
		return call
	}
	t.Run("async", func(t *testing.T) { // in parallel; each subtest finds its calls by key
		t.Run("B1 async call is queued and delivered whole", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "PUT", "/async-function/fibonacci/download/x%20y/?key=b1&z=%2F", http.Header{
				"Accept": {"text/x"}, "User-Agent": {"me"}, "Range": {"bytes=1-"}, "X-Mine": {"a", "b"},
			}, []byte("the body"))
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			id := header.Get("SlimFaas-Element-Id")
			if len(id) != 36 || id != strings.ToLower(id) {
				t.Errorf("ID of the call = %q, want 36 characters in lower case", id)
			}
			if len(body) != 0 {
				t.Errorf("body of the response = %q, want none", body)
			}
			r := waitForDeliveries(t, "b1", 1)[0]
			if r.Method != "PUT" || r.URI != "/download/x%20y/?key=b1&z=%2F" || r.Body != "the body" ||
				r.Header.Get("Accept") != "text/x" ||
				r.Header.Get("User-Agent") != "me" || r.Header.Get("Range") != "bytes=1-" || len(r.Header["X-Mine"]) != 2 ||
				r.Header.Get("SlimFaas-Element-Id") != id {
				t.Errorf("the function got %+v", r)
			}
			call := waitForState(t, id, "Succeeded")
			for _, field := range []string{
				"Id", "Function", "State", "Tries", "MaxTries", "EnqueuedAt", "StartedAt", "NextTryAt", "FinishedAt",
				"LastStatus", "LastError",
			} {
				if _, ok := call[field]; !ok {
					t.Errorf("/async-calls lacks %s: %v", field, call)
				}
			}
			for field, want := range map[string]any{
				"Id":         id,
				"Function":   "fibonacci",
				"Tries":      1.0,
				"MaxTries":   3.0,
				"LastStatus": 200.0,
			} {
				if call[field] != want {
					t.Errorf("%s of the call = %v, want %v", field, call[field], want)
				}
			}
		})
		t.Run("B6 B7 attempts carry their number and a last-attempt flag, also for GET", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "GET", "/async-function/fibonacci/x?key=b6&status=503", nil, nil)
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			for i, r := range waitForDeliveries(t, "b6", 3) {
				if r.Header.Get("SlimFaas-Try-Number") != strconv.Itoa(i) ||
					r.Header.Get("Slimfaas-Last-Try") != strconv.FormatBool(i == 2) || r.Header.Get("SlimFaas-Element-Id") == "" {
					t.Errorf("header of attempt %d = %v, want SlimFaas-Try-Number: %d, Slimfaas-Last-Try: %t and an ID",
						i, r.Header, i, i == 2)
				}
			}
			call := waitForState(t, header.Get("SlimFaas-Element-Id"), "Dead")
			checkAttempts(t, call, 3, 503)
			if call["LastError"] == nil {
				t.Errorf("dead call = %v, want a LastError", call)
			}
		})
		t.Run("B11 B12 B13 callback", func(t *testing.T) {
			t.Parallel()
			startPendingCall := func(key string) string {
				status, header, body, err := c.Send(0, "POST", "/async-function/fibonacci/x?status=202&key="+key, nil, nil)
				if err := harness.CheckStatus(status, 202, body, err); err != nil {
					t.Fatal(err)
				}
				waitForDeliveries(t, key, 1)
				id := header.Get("SlimFaas-Element-Id")
				if call, err := getCall(id); err != nil || call["State"] != "Running" {
					t.Errorf("awaiting its callback: %v %v", call, err)
				}
				return id
			}
			sendCallback := func(id, status string) {
				got, body, err := c.Do(0, "POST", "/async-function-callback/fibonacci/"+id+"/"+status, nil, nil)
				if err := harness.CheckStatus(got, 200, body, err); err != nil {
					t.Errorf("callback that reports %s: %v", status, err)
				}
			}
			id := startPendingCall("b11")
			sendCallback(id, "Success")
			waitForState(t, id, "Succeeded")
			id = startPendingCall("b12")
			sendCallback(id, "error")
			if got := waitForDeliveries(t, "b12", 2); got[1].Header.Get("SlimFaas-Try-Number") != "1" {
				t.Errorf("second attempt carried %v", got[1].Header)
			}
			sendCallback("01890000-0000-7000-8000-000000000000", "success")
			if got := sendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), "GET",
				"/async-function-callback/fibonacci/"+id+"/success"); got != 405 {
				t.Errorf("GET callback: %d, want 405", got)
			}
			sendCallback(id, "success")
			waitForState(t, id, "Succeeded")
		})
		t.Run("B11 a call is retried if no callback comes within HttpTimeout", func(t *testing.T) {
			t.Parallel()
			async := harness.AsyncClient{T: t, Cluster: c.With(t), Records: records}
			id := async.Submit("impatient", "late", "&status=202", nil)
			testkit.Eventually(t, 20*time.Second, "the call is retried", func() bool {
				return async.DeliveryCount("impatient", "late") >= 2
			})
			testkit.Eventually(t, 20*time.Second, "a callback completes the retry", func() bool {
				status, body, err := c.Do(0, "POST", "/async-function-callback/impatient/"+id+"/success", nil, nil)
				harness.Must(t, harness.CheckStatus(status, 200, body, err))
				return async.CallStatus(id).State == "Succeeded"
			})
		})
		t.Run("202 completes the call if WaitForCallback is false", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "POST", "/async-function/accepting/x?status=202", nil, nil)
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			checkAttempts(t, waitForState(t, header.Get("SlimFaas-Element-Id"), "Succeeded"), 1, 202)
			if n := len(records.Requests(t, "accepting")); n != 1 {
				t.Errorf("the function was called %d times", n)
			}
		})
		t.Run("504 is retried by default", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "POST", "/async-function/gateway/x?status=504", nil, nil)
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			checkAttempts(t, waitForState(t, header.Get("SlimFaas-Element-Id"), "Dead"), 2, 504)
		})
		t.Run("B15 a status that is not retried ends the call", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "POST", "/async-function/fibonacci/x?status=400&key=b15", nil, nil)
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			checkAttempts(t, waitForState(t, header.Get("SlimFaas-Element-Id"), "Dead"), 1, 400)
		})
		t.Run("long poll returns when the call ends", func(t *testing.T) {
			t.Parallel()
			status, header, body, err := c.Send(0, "POST", "/async-function/fibonacci/x?ms=1500&key=wait", nil, nil)
			if err := harness.CheckStatus(status, 202, body, err); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			status, body, err = c.Get(0, "/async-calls/"+header.Get("SlimFaas-Element-Id")+"?wait=60s")
			if err := harness.CheckStatus(status, 200, body, err); err != nil || !bytes.Contains(body, []byte(`"Succeeded"`)) {
				t.Errorf("long poll = %s, %v after %v, want 200 with the state Succeeded", body, err, time.Since(start))
			}
			checkLongPoll(t, "call_long_poll", time.Since(start), 10*time.Second)
		})
	})
	t.Run("D4 D5 D6 D7 wake", func(t *testing.T) {
		for _, m := range []string{"POST", "POST", "GET"} {
			status, body, err := c.Do(0, m, "/wake-function/sleeper", nil, nil)
			if err := harness.CheckStatus(status, 204, body, err); err != nil {
				t.Errorf("%s /wake-function/sleeper: %v", m, err)
			}
		}
		if status, body, err := c.Do(0, "POST", "/wake-function/sleeper?wait=60s", nil, nil); err != nil || status != 204 {
			t.Errorf("waiting for it: %d %s, %v", status, body, err)
		}
		harness.WaitForReadyReplicas(c, "sleeper", 1)
		harness.ExpectProblem(t, c, "POST", "/wake-function/wrong", nil, nil, 404)
		if n := c.Replicas("sleeper"); n != 1 {
			t.Errorf("%d replicas after three wakes", n)
		}
		status, body, err := c.Do(0, "POST", "/wake-functions", nil, nil)
		if err := harness.CheckStatus(status, 204, body, err); err != nil {
			t.Error(err)
		}
		harness.WaitForReadyReplicas(c, "other", 1)
	})
	t.Run("D1 D2 D3 status", func(t *testing.T) {
		status, body, err := c.Get(0, "/status-function/other")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Fatal(err)
		}
		if want := `{"NumberReady":1,"NumberRequested":1,"PodType":"Deployment","Visibility":"Public","Name":"other"}`; strings.TrimSpace(string(body)) != want {
			t.Errorf("status-function: %s, want %s", body, want)
		}
		harness.ExpectProblem(t, c, "GET", "/status-function/wrong", nil, nil, 404)
		_, body, err = c.Get(0, "/status-functions?level=detailed")
		var all []map[string]any
		if err != nil || json.Unmarshal(body, &all) != nil || len(all) != functionCount {
			t.Errorf("GET /status-functions = %s, %v, want a list of %d functions", body, err, functionCount)
		}
	})
	t.Run("D8 status stream", func(t *testing.T) {
		delayHeader := http.Header{"SlimFaas-Delay": {"1h"}}
		status, body, err := c.Do(0, "POST", "/async-function/other/later", delayHeader, []byte("x"))
		if err := harness.CheckStatus(status, 202, body, err); err != nil {
			t.Fatal(err)
		}
		stream, err := cluster.Client.Get(c.URL(0) + "/status-functions-stream?activity=false")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Body.Close()
		lines := bufio.NewScanner(stream.Body)
		for events := 0; events < 10 && lines.Scan(); events++ { // a busy queue may miss an event
			name, _ := lines.Text(), lines.Scan()
			var state struct{ Functions, Queues []map[string]any }
			if err := json.Unmarshal(bytes.TrimPrefix(lines.Bytes(), []byte("data: ")), &state); err != nil {
				t.Fatalf("decoding the data of %q, %s: %v", name, lines.Text(), err)
			}
			if name != "event: state" {
				t.Fatalf(`first line of the event = %q, want "event: state"`, name)
			}
			if len(state.Functions) != functionCount {
				t.Fatalf("the event has %d functions, want %d: %s", len(state.Functions), functionCount, lines.Text())
			}
			if len(state.Queues) == functionCount && strings.Contains(lines.Text(), `{"Name":"other","Length":1}`) {
				return
			}
			t.Log(lines.Text())
			lines.Scan()
		}
		t.Error("no event has the call that waits")
	})
	t.Run("health and ready match SlimFaas for .NET", func(t *testing.T) {
		for path, want := range map[string]string{"/health": "OK", "/ready": "READY", "/HEALTH": "OK"} {
			status, body, err := c.Get(0, path)
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("status of GET %s: %v", path, err)
			} else if string(body) != want {
				t.Errorf("body of GET %s = %q, want %q", path, body, want)
			}
		}
		expectGetStatus(t, "/metrics", 200)
	})
}

func TestDependenciesWakeFirstAndStayAwake(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{
			Name:        "front",
			Annotations: map[string]string{"DependsOn": "middle,unknown", "TimeoutSecondBeforeSetReplicasMin": "2"},
		},
		{Name: "middle", Annotations: map[string]string{"DependsOn": "base", "TimeoutSecondBeforeSetReplicasMin": "2"}},
		{
			Name: "base", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "2"},
			Env: map[string]string{"START_DELAY_MS": "1000"},
		},
		{Name: "ring1", Annotations: map[string]string{"DependsOn": "ring2"}},
		{Name: "ring2", Annotations: map[string]string{"DependsOn": "ring1"}},
	}, func(c *cluster.Cluster, records harness.Records) {
		status, body, err := c.Get(0, "/function/front/?ms=12000")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Fatal(err)
		}
		firstRecord := func(f string) harness.Record {
			lines := records.All(t, f)
			if len(lines) == 0 {
				t.Fatalf("%s never listened", f)
			}
			return lines[0]
		}
		base, middle, front := firstRecord("base"), firstRecord("middle"), firstRecord("front")
		if base.AtMs > middle.AtMs || middle.AtMs > front.AtMs {
			t.Errorf("listening in the order base %d, middle %d, front %d", base.AtMs, middle.AtMs, front.AtMs)
		}
		for _, f := range []string{"base", "middle"} {
			if n := len(records.All(t, f)); n != 1 {
				t.Errorf("%s was restarted while front was busy: %d", f, n)
			}
		}
		status, body, err = c.Get(0, "/function/ring1/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Errorf("a function in a ring of dependencies: %v", err)
		}
		for _, f := range []string{"front", "middle", "base"} {
			c.Eventually(30*time.Second, f+" sleeps", harness.AsleepCondition(c, f))
		}
	})
}

// checkAttempts checks the number of attempts and the last status in a decoded response of /async-calls.
func checkAttempts(t *testing.T, call map[string]any, wantTries, wantLastStatus float64) {
	t.Helper()
	if call["Tries"] != wantTries {
		t.Errorf("Tries = %v, want %v, in %v", call["Tries"], wantTries, call)
	}
	if call["LastStatus"] != wantLastStatus {
		t.Errorf("LastStatus = %v, want %v, in %v", call["LastStatus"], wantLastStatus, call)
	}
}
