package e2e

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mccutchen/go-httpbin/v2/httpbin"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// httpbinRequests are sent to go-httpbin both directly and through the edge. They cover every documented
// endpoint except those with random responses.
var httpbinRequests = []struct {
	method, target string
	header         http.Header
	body           string
}{
	{"GET", "/get?a=1&a=2&b=%20%2F", http.Header{"X-Mine": {"one", "two"}, "Accept-Encoding": {"br"}}, ""},
	{"HEAD", "/head", nil, ""},
	{"GET", "/", nil, ""},
	{"POST", "/post", http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, "a=1&b=2"},
	{"POST", "/post", http.Header{"Content-Type": {"application/json"}}, `{"a":[1,2,3]}`},
	{"POST", "/post", http.Header{"Content-Type": {"multipart/form-data; boundary=x"}},
		"--x\r\nContent-Disposition: form-data; name=\"f\"; filename=\"a.txt\"\r\n\r\ncontent\r\n--x--\r\n"},
	{"PUT", "/put", nil, "text"},
	{"PATCH", "/patch", nil, "text"},
	{"DELETE", "/delete", nil, "text"},
	{"DELETE", "/delete", nil, ""},
	{"POST", "/upload", nil, strings.Repeat("x", 300_000)},
	{"GET", "/anything/a%2Fb//c/../d?q=%zz", nil, ""},
	{"POST", "/anything", http.Header{"Cookie": {"a=1; b=2"}, "Authorization": {"Bearer of-the-function"}}, "any"},
	{"OPTIONS", "/anything", nil, ""},
	{"GET", "/base64/encode/hello", nil, ""},
	{"GET", "/basic-auth/u/p", nil, ""},
	{"GET", "/basic-auth/u/p", http.Header{"Authorization": {"Basic dTpw"}}, ""},
	{"GET", "/hidden-basic-auth/u/p", nil, ""},
	{"GET", "/bearer", http.Header{"Authorization": {"Bearer x"}}, ""},
	{"GET", "/bytes/1024?seed=7", nil, ""},
	{"GET", "/stream-bytes/70000?seed=7&chunk_size=1000", nil, ""},
	{"GET", "/stream/5", nil, ""},
	{"GET", "/cache", nil, ""},
	{"GET", "/cache", http.Header{"If-Modified-Since": {"Wed, 25 Nov 2026 00:00:00 GMT"}}, ""},
	{"GET", "/cache/60", nil, ""},
	{"GET", "/etag/abc", nil, ""},
	{"GET", "/etag/abc", http.Header{"If-None-Match": {`"abc"`}}, ""},
	{"GET", "/etag/abc", http.Header{"If-Match": {`"other"`}}, ""},
	{"GET", "/cookies", http.Header{"Cookie": {"a=1; b=2"}}, ""},
	{"GET", "/cookies/set?a=1&b=2", nil, ""},
	{"GET", "/cookies/delete?a=", http.Header{"Cookie": {"a=1"}}, ""},
	{"GET", "/gzip", nil, ""},
	{"GET", "/deflate", nil, ""},
	{"GET", "/brotli", nil, ""},
	{"GET", "/delay/100ms", nil, ""},
	{"GET", "/deny", nil, ""},
	{"GET", "/drip?numbytes=5&duration=200ms&delay=0", nil, ""},
	{"GET", "/encoding/utf8", nil, ""},
	{"GET", "/forms/post", nil, ""},
	{"GET", "/headers", http.Header{"User-Agent": {"mine"}}, ""},
	{"GET", "/html", nil, ""},
	{"GET", "/image", http.Header{"Accept": {"image/webp"}}, ""},
	{"GET", "/image/png", nil, ""},
	{"GET", "/json", nil, ""},
	{"GET", "/jsonl", nil, ""},
	{"GET", "/links/3/1", nil, ""},
	{"GET", "/range/1000?chunk_size=100", nil, ""},
	{"GET", "/range/1000", http.Header{"Range": {"bytes=10-19"}}, ""},
	{"GET", "/range/1000", http.Header{"Range": {"bytes=5000-"}}, ""},
	{"GET", "/redirect/3", nil, ""},
	{"GET", "/relative-redirect/2", nil, ""},
	{"GET", "/redirect-to?url=https%3A%2F%2Fexample.com%2F&status_code=307", nil, ""},
	{"GET", "/response-headers?X-One=1&X-One=2&Content-Type=text/x", nil, ""},
	{"GET", "/robots.txt", nil, ""},
	{"GET", "/sse?count=3&duration=100ms&delay=0", nil, ""},
	{"GET", "/status/200", nil, ""},
	{"GET", "/status/204", nil, ""},
	{"GET", "/status/304", nil, ""},
	{"GET", "/status/401", nil, ""},
	{"POST", "/status/404", nil, "x"},
	{"GET", "/status/418", nil, ""},
	{"GET", "/status/500", nil, ""},
	{"GET", "/status/999", nil, ""},
	{"GET", "/trailers?X-Late=1&X-Later=2", nil, ""},
	{"GET", "/unstable?failure_rate=1", nil, ""},
	{"GET", "/user-agent", http.Header{"User-Agent": {"mine"}}, ""},
	{"GET", "/version", nil, ""},
	{"GET", "/xml", nil, ""},
	{"GET", "/nothing/here", nil, ""},
}

// normalizedResponse is an httpbin response without the parts that a proxy necessarily changes.
type normalizedResponse struct {
	Status  int
	Length  int64
	Header  http.Header
	Trailer http.Header
	Body    string
}

// Requests to go-httpbin and its responses pass through the edge unchanged, over both HTTP/1.1 and HTTP/2.
func TestHTTPBinResponsesMatchDirectCalls(t *testing.T) {
	httpbinHandler := httpbin.New(httpbin.WithMaxDuration(time.Second))
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" { // the supervisor's health check
			httpbinHandler.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(function.Close)
	runOnSharedCluster(t, []harness.Function{{Name: "httpbin", DebugURL: function.URL}}, func(
		c *cluster.Cluster, _ harness.Records,
	) {
		var h2 http.Protocols
		h2.SetUnencryptedHTTP2(true)
		transports := map[string]*http.Transport{
			"HTTP/1.1": {DisableCompression: true},
			"HTTP/2":   {DisableCompression: true, Protocols: &h2},
		}
		for protocol, transport := range transports {
			defer transport.CloseIdleConnections()
			for _, request := range httpbinRequests {
				want := callHTTPBin(t, transports["HTTP/1.1"], function.URL, request.method, request.target, request.header,
					request.body)
				got := callHTTPBin(t, transport, c.URL(0)+"/function/httpbin", request.method, request.target, request.header,
					request.body)
				if protocol == "HTTP/2" { // HTTP/2 needs no Content-Length
					want.Length = 0
					delete(want.Header, "Content-Length")
				}
				if a, b := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); a != b {
					t.Errorf("%s %s over %s:\nthrough the edge %.300s\ndirectly         %.300s",
						request.method, request.target, protocol, a, b)
				}
			}
		}
	})
}

func callHTTPBin(
	t *testing.T, transport *http.Transport, baseURL, method, target string, header http.Header, body string,
) normalizedResponse {
	t.Helper()
	var content io.Reader
	if body != "" {
		content = strings.NewReader(body)
	}
	req, err := http.NewRequestWithContext(t.Context(), method, baseURL+"/", content)
	if err != nil {
		t.Fatal(err)
	}
	path, query, _ := strings.Cut(target, "?")
	req.URL.Opaque = "//" + req.URL.Host + strings.TrimSuffix(req.URL.Path, "/") + path // byte for byte
	req.URL.RawQuery = query
	req.Header.Set("User-Agent", "test") // the default value names the protocol
	for name, values := range header {
		req.Header[name] = values
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatalf("sending %s %s: %v", method, baseURL+target, err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Errorf("%s %s: reading the response: %v", method, baseURL+target, err)
	}
	if resp.Header.Get("Content-Encoding") != "" {
		raw = decompress(t, resp.Header.Get("Content-Encoding"), raw)
	}
	normalized := normalizedResponse{
		Status:  resp.StatusCode,
		Length:  resp.ContentLength,
		Header:  resp.Header,
		Trailer: resp.Trailer,
		Body:    normalizeBody(raw),
	}
	for name := range normalized.Header {
		switch {
		case name == "Date", name == "Vary", name == "Server-Timing", strings.HasPrefix(name, "Access-Control-"),
			name == "Last-Modified", name == "Etag":
			delete(normalized.Header, name)
		case name == "Location":
			normalized.Header[name] = []string{hostPattern.ReplaceAllString(normalized.Header.Get(name), "http://host")}
		case name == "Set-Cookie":
			for i, cookie := range normalized.Header[name] {
				// The expiry depends on the clock.
				normalized.Header[name][i] = expiresPattern.ReplaceAllString(cookie, "Expires=a year ago")
			}
			slices.Sort(normalized.Header[name])
		}
	}
	delete(normalized.Trailer, "Server-Timing") // differs for each response
	if len(normalized.Trailer) == 0 {
		normalized.Trailer = nil
	}
	// Ignore the length if the body echoes URLs or headers, which differ behind a proxy, and in HTTP/2, where
	// it is optional.
	if bytes.Contains(raw, []byte("http://")) || bytes.Contains(raw, []byte(`"headers"`)) || resp.ProtoMajor == 2 {
		normalized.Length = 0
		delete(normalized.Header, "Content-Length")
	}
	return normalized
}

func decompress(t *testing.T, encoding string, compressed []byte) []byte {
	t.Helper()
	var r io.Reader
	var err error
	switch encoding {
	case "gzip":
		r, err = gzip.NewReader(bytes.NewReader(compressed))
	case "deflate":
		r, err = zlib.NewReader(bytes.NewReader(compressed))
	default:
		return compressed
	}
	if err != nil {
		t.Errorf("reading the %s header of the body: %v", encoding, err)
		return compressed
	}
	raw, err := io.ReadAll(r)
	if err != nil {
		t.Errorf("decompressing the %s body: %v", encoding, err)
	}
	return raw
}

var (
	timestampPattern   = regexp.MustCompile(`"timestamp":\d+`)
	expiresPattern     = regexp.MustCompile(`Expires=[^;]*`)
	hostPattern        = regexp.MustCompile(`http://(127\.0\.0\.1|localhost):\d+`)
	proxyHeaderPattern = regexp.MustCompile(`^(Host|X-Forwarded-.*|Slimfaas-Hops|Content-Length|Transfer-Encoding)$`)
)

// normalizeBody removes what depends on the route of the request: hosts, the caller's address and forwarding
// headers.
func normalizeBody(raw []byte) string {
	var lines []string
	for line := range bytes.Lines(raw) {
		var v any
		if json.Unmarshal(line, &v) == nil {
			lines = append(lines, normalizeJSON(v))
			continue
		}
		lines = nil
		break
	}
	if lines != nil {
		return strings.Join(lines, "\n")
	}
	var v any
	if json.Unmarshal(raw, &v) == nil {
		return normalizeJSON(v)
	}
	return timestampPattern.ReplaceAllString(hostPattern.ReplaceAllString(string(raw), "http://host"), `"timestamp":0`)
}

func normalizeJSON(v any) string {
	if object, ok := v.(map[string]any); ok {
		delete(object, "origin")
		if headers, ok := object["headers"].(map[string]any); ok {
			for name := range headers {
				if proxyHeaderPattern.MatchString(name) {
					delete(headers, name)
				}
			}
		}
	}
	out, _ := json.Marshal(v) // cannot fail for decoded JSON
	return hostPattern.ReplaceAllString(string(out), "http://host")
}
