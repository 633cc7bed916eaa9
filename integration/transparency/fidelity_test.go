package transparency

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testTimeoutDoesNotInterruptSlowStreams checks that HttpTimeout limits only how long a function may be silent before
// it responds. A streamed response or an upload may take longer.
func testTimeoutDoesNotInterruptSlowStreams(t *testing.T, s serverStack, function string) {
	s.wakeReplica(t, function)
	chunkCount := pickSize(50, 240) // one every 100 ms, for longer than the function's HttpTimeout of 4 s
	t.Run("a stream", func(t *testing.T) {
		t.Parallel()
		got, err := doRequest(t, http.MethodGet, fmt.Sprintf("%s/stream?lines=%d", s.functionURL(function), chunkCount), nil)
		switch {
		case err != nil || got.status != http.StatusOK:
			t.Errorf("GET /stream = %d %s, %v, want 200", got.status, truncate(got.body), err)
		case strings.Count(got.body, "\n") != chunkCount+1:
			t.Errorf("the stream has %d lines, want %d: %s", strings.Count(got.body, "\n"), chunkCount+1, truncate(got.body))
		case !strings.HasSuffix(got.body, "end\n"):
			t.Errorf(`the stream = %s, want it to end with "end\n"`, truncate(got.body))
		}
	})
	t.Run("an upload", func(t *testing.T) {
		t.Parallel()
		reader, writer := io.Pipe()
		go func() {
			tick := time.NewTicker(100 * time.Millisecond) // a slow sender
			defer tick.Stop()
			for range chunkCount {
				<-tick.C
				if _, err := io.WriteString(writer, "x"); err != nil {
					return
				}
			}
			_ = writer.Close()
		}()
		got, err := doRequest(t, http.MethodPost, s.functionURL(function)+"/upload", reader)
		// The server responds with the length of the body and the sum of its bytes.
		want := fmt.Sprintf("POST /upload %d %d\n", chunkCount, chunkCount*'x')
		if err != nil || got.status != http.StatusOK || got.body != want {
			t.Errorf("%d %s %v, want %s", got.status, truncate(got.body), err, want)
		}
	})
}

// unusualTargets are request targets that proxies tend to rewrite. Paths with an invalid escape are left out:
// they get 400, as they do through httputil.ReverseProxy and nginx.
var unusualTargets = []string{"/a;b=c", "/caf\xc3\xa9", "/caf\xe9", "/a%2Fb", "/a//b", "/a|b\"<>",
	"/x?q=a;b&c=50%&d=%zz&e=\xe9|\"<>"}

// testTargetsUnchanged checks that request targets arrive byte for byte, in sync and async calls.
func testTargetsUnchanged(t *testing.T, s serverStack, function string) {
	s.wakeReplica(t, function)
	address := strings.TrimPrefix(s.URL(0), "http://")
	for _, routePrefix := range []string{"function", "async-function"} {
		for _, target := range unusualTargets {
			conn, err := (&net.Dialer{Timeout: testkit.Deadline}).DialContext(t.Context(), "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
			fmt.Fprintf(conn, "GET /%s/%s%s&%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", routePrefix, function,
				target, routePrefix, address)
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || res.StatusCode >= 300 {
				t.Errorf("GET /%s/%s%s = %v, %v, want 2xx", routePrefix, function, target, res, err)
			}
			_ = conn.Close()
		}
	}
	var want []string
	for _, target := range unusualTargets {
		for _, routePrefix := range []string{"function", "async-function"} {
			latin1 := make([]rune, 0, len(target)) // the server reports bytes as Latin-1
			for _, b := range []byte(target) {
				latin1 = append(latin1, rune(b))
			}
			want = append(want, string(latin1)+"&"+routePrefix)
		}
	}
	slices.Sort(want)
	s.Eventually(30*time.Second, "all targets have arrived as they were sent", func() error {
		got, err := doRequest(t, http.MethodGet, s.functionURL(function)+"/seen", nil)
		var receivedTargets []string
		if err == nil {
			err = json.Unmarshal([]byte(got.body), &receivedTargets)
		}
		slices.Sort(receivedTargets)
		if err != nil || !slices.Equal(receivedTargets, want) {
			return fmt.Errorf("seen are %q, want %q: %w", receivedTargets, want, err)
		}
		return nil
	})
}

// testNoContentTypeAdded checks that a response without Content-Type does not gain one.
func testNoContentTypeAdded(t *testing.T, s serverStack, function string) {
	got, err := doRequest(t, http.MethodGet, s.functionURL(function)+"/", nil)
	if contentType, present := got.header["Content-Type"]; err != nil || got.status != http.StatusOK || present {
		t.Errorf("response = %d, %v with Content-Type %q, want 200 without a Content-Type", got.status, err, contentType)
	}
}

// testLongLogLine checks that a function can print 3 MB without a line break, keeps serving, and has the line
// logged.
func testLongLogLine(t *testing.T, s serverStack, function string) {
	for _, path := range []string{"/loud", "/after"} {
		got, err := doRequest(t, http.MethodGet, s.functionURL(function)+path, nil)
		if err != nil || got.status != http.StatusOK {
			t.Errorf("GET %s = %d, %v, want 200", path, got.status, err)
		}
	}
	s.Eventually(20*time.Second, "the log has the line", func() error {
		if log := s.Log("fn-" + function + "-0"); !strings.Contains(log, "xxxend of the line") {
			return fmt.Errorf("the log has %d bytes", len(log))
		}
		return nil
	})
}

// testEarlyHints checks that two 103 responses are forwarded before the 200.
func testEarlyHints(t *testing.T, s serverStack, function string) {
	var links []string
	on1xx := func(code int, header textproto.MIMEHeader) error {
		links = append(links, fmt.Sprint(code, " ", header.Get("Link")))
		return nil
	}
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: on1xx})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.functionURL(function)+"/hints", nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if res.StatusCode != http.StatusOK || len(links) != 2 || !strings.HasPrefix(links[0], "103 </a.css>") ||
		!strings.HasPrefix(links[1], "103 </b.css>") {
		t.Errorf("response = %d after %q, want 200 after a 103 for /a.css and a 103 for /b.css", res.StatusCode, links)
	}
}
