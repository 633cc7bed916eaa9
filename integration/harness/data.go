package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// DataClient sends requests to the /data API of one edge.
type DataClient struct {
	T       *testing.T
	Cluster *cluster.Cluster
	Edge    int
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

// OutcomeUnknown reports whether the write may or may not have been executed.
func (r DataResponse) OutcomeUnknown() bool {
	return r.Status == 0 || r.Header.Get("Outcome") == "unknown"
}

func (r DataResponse) String() string { return fmt.Sprintf("%d %.300s", r.Status, r.Body) }

// Do sends a request such as "GET sets/a", whose path is relative to /data/. Each header is written as
// "Name: value".
func (d DataClient) Do(request, body string, headers ...string) DataResponse {
	method, path, _ := strings.Cut(request, " ")
	header := http.Header{}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		header.Add(name, value)
	}
	status, got, respBody, err := d.Cluster.Send(d.Edge, method, "/data/"+path, header, []byte(body))
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	return DataResponse{status, got, string(respBody)}
}

// Want sends a request and checks that the response has the given status and the body text. A problem
// response only has to contain text.
func (d DataClient) Want(request, body string, status int, text string, headers ...string) DataResponse {
	d.T.Helper()
	got := d.Do(request, body, headers...)
	isProblem := got.Header.Get("Content-Type") == "application/problem+json"
	if got.Status != status || text != AnyBody && got.Body != text && (!isProblem || !strings.Contains(got.Body, text)) {
		d.T.Errorf("%.100s: %v, want %d %.100s", request, got, status, text)
	}
	return got
}

// AnyBody matches every response body when passed as the expected text.
const AnyBody = "…"

// List sends a list request. It returns the ids with their expiry, as in "a=-1 b=null c=later", and the Link
// header.
func (d DataClient) List(request string) (lines, link string) {
	d.T.Helper()
	got := d.Want(request, "", 200, AnyBody)
	var all []map[string]json.RawMessage
	if err := json.Unmarshal([]byte(got.Body), &all); err != nil || all == nil {
		d.T.Fatalf("%s: %v: %v", request, got, err)
	}
	for _, item := range all {
		expiry := string(item["expireAtUtcTicks"])
		if ticks, _ := strconv.ParseInt(expiry, 10, 64); ticks > time.Now().UnixMilli()*10_000+621_355_968_000_000_000 {
			expiry = "later"
		}
		lines += fmt.Sprintf(" %s=%s", bytes.Trim(item["id"], `"`), expiry)
	}
	return strings.TrimSpace(lines), got.Header.Get("Link")
}

// WantList sends a list request and compares the result, in the form "a=-1 b=null c=later", with want.
func (d DataClient) WantList(request, want string) {
	d.T.Helper()
	if got, _ := d.List(request); got != want {
		d.T.Errorf("%s lists %q, want %q", request, got, want)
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

// MustWrite retries a write until the queue accepts it, for example after a start or an election.
func (d DataClient) MustWrite(request, body string, headers ...string) (got DataResponse) {
	d.T.Helper()
	d.Cluster.Eventually(30*time.Second, request+" is accepted", func() error {
		got = d.Do(request, body, headers...)
		if got.Status != 200 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}
