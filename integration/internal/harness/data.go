package harness

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// DataClient sends requests to the /data API, the key-value and file store of SlimFaas, through one edge.
type DataClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
	Edge    int // index of the edge
}

// DataResponse is a response of the /data API. If the request failed, the status is 0 and the body holds the
// error.
type DataResponse struct {
	Status int
	Header http.Header
	Body   string
}

// ETag returns the response's ETag as a number, or 0 if it has none.
func (r DataResponse) ETag() uint64 {
	n, _ := strconv.ParseUint(strings.Trim(r.Header.Get("ETag"), `"`), 10, 64)
	return n
}

// OutcomeUnknown reports whether the response leaves open if the write took effect: the request failed
// without a response, or the server said that it does not know.
func (r DataResponse) OutcomeUnknown() bool {
	return r.Status == 0 || r.Header.Get("Outcome") == "unknown"
}

func (r DataResponse) String() string { return fmt.Sprintf("%d %.300s", r.Status, r.Body) }

// Do sends a request. methodAndPath has the form "GET sets/a", with a path relative to /data/. Each header is
// written as "Name: value".
func (d DataClient) Do(methodAndPath, body string, headers ...string) DataResponse {
	method, path, _ := strings.Cut(methodAndPath, " ")
	header := http.Header{}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		header.Add(name, value)
	}
	return d.send(method, "/data/"+path, header, []byte(body))
}

func (d DataClient) send(method, path string, header http.Header, body []byte) DataResponse {
	status, respHeader, respBody, err := d.Cluster.Send(d.Edge, method, path, header, body)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	return DataResponse{status, respHeader, string(respBody)}
}

// maxWriteAttempts bounds the attempts of a write whose outcome stays unknown. Each takes queueclient.RPCTimeout, so
// together they wait as long for a busy machine as other waits do.
const maxWriteAttempts = int(testkit.Deadline / queueclient.RPCTimeout)

// shouldRetry reports whether to repeat a write that the queue did not confirm in time, as happens on a busy machine.
// A run that enforces time limits has a quiet machine, and repeats nothing.
func (d DataClient) shouldRetry(write string, got DataResponse, attempt int) bool {
	// After an unknown outcome, the edge may also refuse the write until it has found the leader again.
	isUnknown := got.Header.Get("Outcome") == "unknown" || (attempt > 1 && got.Status == http.StatusServiceUnavailable)
	if !isUnknown || attempt >= maxWriteAttempts || testkit.EnforcesLimits() {
		return false
	}
	d.T.Logf("%.100s: the outcome of attempt %d is unknown", write, attempt)
	return true
}

// DoUntilKnown is like Do, but repeats a write whose outcome is unknown, as the manual tells clients to. It adds an
// Idempotency-Key if a repetition could have another result. A run that enforces time limits repeats nothing, so it
// tests such writes without a key.
func (d DataClient) DoUntilKnown(methodAndPath, body string, headers ...string) DataResponse {
	if !testkit.EnforcesLimits() && needsIdempotencyKey(methodAndPath, headers) {
		headers = append(slices.Clone(headers), "Idempotency-Key: "+rand.Text())
	}
	for attempt := 1; ; attempt++ {
		if got := d.Do(methodAndPath, body, headers...); !d.shouldRetry(methodAndPath, got, attempt) {
			return got
		}
	}
}

// PublishUntilKnown publishes a message to a stream, and repeats that as DoUntilKnown does. path is relative to
// /publish-stream/.
func (d DataClient) PublishUntilKnown(path string, header http.Header, body []byte) DataResponse {
	sent := http.Header{}
	if !testkit.EnforcesLimits() {
		sent.Set("Idempotency-Key", rand.Text())
	}
	maps.Copy(sent, header)
	for attempt := 1; ; attempt++ {
		got := d.send(http.MethodPost, "/publish-stream/"+path, sent, body)
		if !d.shouldRetry("publishing to "+path, got, attempt) {
			return got
		}
	}
}

// namedWritePattern matches the writes that replace or delete an item whose ID they name.
var namedWritePattern = regexp.MustCompile(`^\w+ \w+(/[^/?]+($|\?)|\?(.*&)?id=\w)`)

// needsIdempotencyKey reports whether a request has no key, and counts, gets a new ID, or writes under a condition.
func needsIdempotencyKey(methodAndPath string, headers []string) bool {
	hasHeader := func(prefix string) bool {
		return slices.ContainsFunc(headers, func(header string) bool { return strings.HasPrefix(header, prefix) })
	}
	isRead := strings.HasPrefix(methodAndPath, "GET ") || strings.HasPrefix(methodAndPath, "HEAD ")
	if isRead || hasHeader("Idempotency-Key:") {
		return false
	}
	return hasHeader("If-") || !namedWritePattern.MatchString(methodAndPath)
}

// Expect sends a request as DoUntilKnown does, and checks the response's status and body. An application/problem+json
// body only has to contain wantBody.
func (d DataClient) Expect(
	methodAndPath, body string, wantStatus int, wantBody string, headers ...string,
) DataResponse {
	d.T.Helper()
	send := d.DoUntilKnown
	if wantStatus == http.StatusServiceUnavailable {
		send = d.Do // an unknown outcome may be the expected one
	}
	got := send(methodAndPath, body, headers...)
	isProblem := got.Header.Get("Content-Type") == "application/problem+json"
	if got.Status != wantStatus || wantBody != AnyBody && got.Body != wantBody &&
		(!isProblem || !strings.Contains(got.Body, wantBody)) {
		d.T.Errorf("%.100s: %v, want %d %.100s", methodAndPath, got, wantStatus, wantBody)
	}
	return got
}

// AnyBody matches every response body when passed to Expect as wantBody.
const AnyBody = "…"

// List sends a list request. It returns the Link header and a summary of the items as id=expiry pairs, such
// as "a=-1 b=null c=later". An expiry in the future is written as "later"; any other appears as in the JSON.
func (d DataClient) List(methodAndPath string) (summary, linkHeader string) {
	d.T.Helper()
	got := d.Expect(methodAndPath, "", 200, AnyBody)
	var items []map[string]json.RawMessage
	if err := json.Unmarshal([]byte(got.Body), &items); err != nil || items == nil {
		d.T.Fatalf("%s: %v: %v", methodAndPath, got, err)
	}
	for _, item := range items {
		expiry := string(item["expireAtUtcTicks"])
		// .NET ticks are 100 ns units since the year 1. The large constant is the Unix epoch in ticks.
		if ticks, _ := strconv.ParseInt(expiry, 10, 64); ticks > time.Now().UnixMilli()*10_000+621_355_968_000_000_000 {
			expiry = "later"
		}
		summary += fmt.Sprintf(" %s=%s", bytes.Trim(item["id"], `"`), expiry)
	}
	return strings.TrimSpace(summary), got.Header.Get("Link")
}

// ExpectList sends a list request and compares its summary, in the format of List, with wantSummary.
func (d DataClient) ExpectList(methodAndPath, wantSummary string) {
	d.T.Helper()
	if got, _ := d.List(methodAndPath); got != wantSummary {
		d.T.Errorf("%s lists %q, want %q", methodAndPath, got, wantSummary)
	}
}

// WaitForExpiry waits until a GET of path returns 404.
func (d DataClient) WaitForExpiry(path string) {
	d.T.Helper()
	d.Cluster.Eventually(15*time.Second, path+" has expired", func() error {
		if got := d.Do("GET "+path, ""); got.Status != http.StatusNotFound {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

// WriteWithRetry retries a write until it succeeds. The data is stored on the queue nodes, which reject
// writes while they start or elect a Raft leader.
func (d DataClient) WriteWithRetry(methodAndPath, body string, headers ...string) (got DataResponse) {
	d.T.Helper()
	d.Cluster.Eventually(30*time.Second, methodAndPath+" is accepted", func() error {
		got = d.Do(methodAndPath, body, headers...)
		if got.Status != 200 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}
