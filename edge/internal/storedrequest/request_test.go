package storedrequest

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func headersOf(stored *wire.StoredRequest) http.Header {
	headers := http.Header{}
	for _, h := range stored.GetHeaders() {
		headers[h.GetName()] = h.GetValues()
	}
	return headers
}

func TestNewStoredRequestDropsHopByHopAndForgedHeaders(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodDelete, "http://edge.example/async-function/f/x", strings.NewReader("body"))
	r.RemoteAddr = "203.0.113.9:4711"
	r.Header = http.Header{
		"Accept": {"text/x"}, "Authorization": {"bearer a"}, "Cookie": {"a=1", "b=2"}, "User-Agent": {"me"},
		"Range":      {"bytes=1-"},
		"Connection": {"keep-alive, X-Drop"}, "X-Drop": {"1"}, "Te": {"trailers"}, "Expect": {"100-continue"},
		"Content-Length":      {"4"},
		"Slimfaas-Element-Id": {"forged"}, "X-Slimfaas-Job": {"forged"}, "slimFAAS-odd": {"forged"},
		"Slimfaas-Hops": {"31"}, "Slimfaas-Scheduled-At": {"1"},
		"X-Forwarded-For": {"10.0.0.1"}, "X-Forwarded-Host": {"forged"}, "X-Forwarded-Proto": {"https"},
		"Forwarded":          {"for=x"},
		"X-Forwarded-Prefix": {"/forged"},
	}
	stored := NewStoredRequest(r, "/x%20y/", "a=%2F", []byte("body"), "/function/f", false)
	if got, want := stored.GetMethod(), "DELETE"; got != want {
		t.Errorf("stored method = %q, want %q", got, want)
	}
	if got, want := stored.GetPath(), "/x%20y/"; got != want {
		t.Errorf("stored path = %q, want %q", got, want)
	}
	if got, want := stored.GetQuery(), "a=%2F"; got != want {
		t.Errorf("stored query = %q, want %q", got, want)
	}
	if got, want := string(stored.GetBody()), "body"; got != want {
		t.Errorf("stored body = %q, want %q", got, want)
	}
	got := headersOf(stored)
	for name, want := range map[string]string{
		"Accept": "text/x", "Authorization": "bearer a", "Cookie": "a=1|b=2", "User-Agent": "me", "Range": "bytes=1-",
		"X-Forwarded-For": "203.0.113.9", "X-Forwarded-Host": "edge.example", "X-Forwarded-Proto": "http",
		"X-Forwarded-Prefix": "/function/f",
		"Connection":         "", "X-Drop": "", "Te": "", "Expect": "", "Content-Length": "", "Slimfaas-Element-Id": "",
		"X-Slimfaas-Job": "", "slimFAAS-odd": "", "Slimfaas-Hops": "", "Forwarded": "", "Slimfaas-Scheduled-At": "",
	} {
		if text := strings.Join(got[name], "|"); text != want {
			t.Errorf("%s: %q, want %q", name, text, want)
		}
	}
}

func TestNewStoredRequestExtendsTrustedProxyHeaders(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, "http://edge/x", nil)
	r.RemoteAddr = "10.1.1.1:1"
	r.Header = http.Header{
		"X-Forwarded-For": {"198.51.100.1", "10.9.9.9"}, "X-Forwarded-Host": {"shop.example"},
		"X-Forwarded-Proto": {"https"}, "X-Forwarded-Prefix": {"/shop/"},
	}
	got := headersOf(NewStoredRequest(r, "/", "", nil, "/function/f", true))
	for name, want := range map[string]string{
		"X-Forwarded-For": "198.51.100.1, 10.9.9.9, 10.1.1.1", "X-Forwarded-Host": "shop.example",
		"X-Forwarded-Proto": "https", "X-Forwarded-Prefix": "/shop/function/f",
	} {
		if text := strings.Join(got[name], "|"); text != want {
			t.Errorf("%s: %q, want %q", name, text, want)
		}
	}
}

func TestRelayedRequestKeepsClientAndScheme(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, "http://backend/x", nil)
	r.RemoteAddr = "10.1.1.1:1"
	r.Header = http.Header{"X-Forwarded-For": {"198.51.100.1"}, "X-Forwarded-Proto": {"https"}, "X-Real-Ip": {"10.9.9.9"}}
	got := headersOf(NewRelayedRequest(r, "/x", "", nil))
	if want := "198.51.100.1, 10.1.1.1"; got["X-Forwarded-For"][0] != want {
		t.Errorf("stored X-Forwarded-For = %q, want %q", got["X-Forwarded-For"], want)
	}
	if want := "https"; got["X-Forwarded-Proto"][0] != want {
		t.Errorf("stored X-Forwarded-Proto = %q, want %q", got["X-Forwarded-Proto"], want)
	}
	if got["X-Real-Ip"] != nil {
		t.Errorf("stored X-Real-Ip = %q, want none", got["X-Real-Ip"])
	}
}

// newTestTransport returns a Transport with its own connection pool.
func newTestTransport(t *testing.T) Transport {
	t.Helper()
	pool := upstream.New()
	t.Cleanup(pool.Close)
	return Transport{Upstream: pool}
}

// targetAt returns a Target for a function without annotations.
func targetAt(address string) Target {
	return Target{Function: "f", Spec: &function.Specification{}, Address: address}
}

func TestPathAndQueryGoOutByteForByte(t *testing.T) {
	t.Parallel()
	var got string
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.RequestURI }))
	defer server.Close()
	address := strings.TrimPrefix(server.URL, "http://")
	transport := newTestTransport(t)
	for _, c := range []struct{ path, query, want string }{
		{"/", "", "/"},
		{"/a/b/", "", "/a/b/"},
		{"/a%20b", "q=%20", "/a%20b?q=%20"},
		{"/a%2Fb/../c", "x=1/", "/a%2Fb/../c?x=1/"},
		{"//a//b", "", "//a//b"},
		{"/a;b=c|d\"{}", "a=b;c", "/a;b=c|d\"{}?a=b;c"},
		{"/%41%e2%82%ac", "", "/%41%e2%82%ac"},
		{"//odd|", "x", "//odd|?x"},
		{"/\xff\xe9", "q=\xfe", "/\xff\xe9?q=\xfe"},
	} {
		if _, err := transport.SendEvent(t.Context(), targetAt(address),
			marshalRoundTrip(t, &wire.StoredRequest{Method: "GET", Path: c.path, Query: c.query}), nil); err != nil {
			t.Errorf("SendEvent() with path %q and query %q: %v", c.path, c.query, err)
		}
		if got != c.want {
			t.Errorf("%s?%s arrived as %s, want %s", c.path, c.query, got, c.want)
		}
	}
}

// marshalRoundTrip returns request as it would come back from the queue.
func marshalRoundTrip(t *testing.T, request *wire.StoredRequest) *wire.StoredRequest {
	t.Helper()
	raw, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	decoded := &wire.StoredRequest{}
	if err := proto.Unmarshal(raw, decoded); err != nil {
		t.Fatal(err)
	}
	return decoded
}

func TestMethodBodyAndHeadersArrive(t *testing.T) {
	t.Parallel()
	var got *http.Request
	var body []byte
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.Clone(r.Context())
		body, _ = io.ReadAll(r.Body)
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	}))
	defer server.Close()
	address := strings.TrimPrefix(server.URL, "http://")
	transport := newTestTransport(t)
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE"} {
		for _, text := range []string{"", "a body"} {
			stored := &wire.StoredRequest{
				Method: method,
				Path:   "/",
				Body:   []byte(text),
				Headers: []*wire.Header{
					{Name: "X-Mine", Values: []string{"a", "b"}}, {Name: "Idempotency-Key", Values: []string{"k"}},
					{Name: "Connection", Values: []string{"close"}},
					{Name: "X-Latin-1", Values: []string{"caf\xe9"}},
				},
			}
			resp, err := transport.SendEvent(t.Context(), targetAt(address), marshalRoundTrip(t, stored),
				http.Header{HeaderCallID: {"the-id"}})
			if err != nil {
				t.Fatal(err)
			}
			if resp.Status != http.StatusFound {
				t.Errorf("%s: status %d, redirects are not followed", method, resp.Status)
			}
			if got.Method != method || string(body) != text || got.Host != address || len(got.TransferEncoding) != 0 ||
				got.ContentLength != int64(len(text)) {
				t.Errorf("%s with %q arrived as %s with %q, host %s, %v %d",
					method, text, got.Method, body, got.Host, got.TransferEncoding, got.ContentLength)
			}
			if values := got.Header["X-Mine"]; len(values) != 2 {
				t.Errorf("%s: header X-Mine = %q, want 2 values", method, values)
			}
			for name, want := range map[string]string{
				"X-Latin-1":           "caf\xe9",
				"Idempotency-Key":     "k",
				"SlimFaas-Element-Id": "the-id",
				"Connection":          "",
				"User-Agent":          "",
				"Accept-Encoding":     "",
			} {
				if value := got.Header.Get(name); value != want {
					t.Errorf("%s: header %s = %q, want %q", method, name, value, want)
				}
			}
		}
	}
}

// A server that reads a request on a reused connection and closes it without responding may have processed
// the request. It must not be sent again unless its method allows that; package upstream has the rule.
func TestUnsafeRequestIsNotReplayedOnReusedConnection(t *testing.T) {
	t.Parallel()
	for _, stored := range []*wire.StoredRequest{
		{Method: "POST", Path: "/", Headers: []*wire.Header{{Name: "Idempotency-Key", Values: []string{"k"}}}},
		{Method: "POST", Path: "/", Headers: []*wire.Header{{Name: "x-idempotency-key", Values: []string{"k"}}}},
		{Method: "PUT", Path: "/", Body: []byte("body")},
	} {
		receivedMethods, address := startServerClosingOnSecondRequest(t)
		transport := newTestTransport(t)
		if _, err := transport.SendEvent(t.Context(), targetAt(address),
			&wire.StoredRequest{Method: "POST", Path: "/first"}, nil); err != nil {
			t.Fatal(err)
		}
		_, err := transport.SendEvent(t.Context(), targetAt(address), stored, nil)
		if err == nil {
			t.Errorf("%s: got a response that the server never sent", stored.GetMethod())
		}
		if n := len(receivedMethods); n != 2 {
			t.Errorf("%s: %d requests arrived, want the first and one more", stored.GetMethod(), n)
		}
	}
}

// startServerClosingOnSecondRequest starts a server that responds to the first request on each connection,
// and closes the connection after reading the second. receivedMethods gets the method of each request.
func startServerClosingOnSecondRequest(t *testing.T) (receivedMethods chan string, address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	receivedMethods = make(chan string, 16)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = conn.Close() }()
				reader := bufio.NewReader(conn)
				for i := range 2 {
					r, err := http.ReadRequest(reader)
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, r.Body)
					receivedMethods <- r.Method
					if i == 0 {
						_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
					}
				}
			}()
		}
	}()
	return receivedMethods, listener.Addr().String()
}

func TestDescribeErrorForDialFailures(t *testing.T) {
	t.Parallel()
	address := testkit.FreeAddresses(t, 1)[0]
	transport := newTestTransport(t)
	_, err := transport.SendEvent(t.Context(), targetAt(address), &wire.StoredRequest{Method: "GET", Path: "/"}, nil)
	if got, want := DescribeError(err, 0, "DefaultAsync"), "connection refused"; got != want {
		t.Errorf("DescribeError(%v) = %q, want %q", err, got, want)
	}
	if !IsDialError(err) {
		t.Errorf("IsDialError(%v) = false, want true", err)
	}
	// The transport must refuse to dial 0.0.0.0. If it did dial, the request would reach the test's own
	// server.
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	forbiddenAddress := strings.Replace(server.Listener.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
	_, err = transport.SendEvent(t.Context(), targetAt(forbiddenAddress),
		&wire.StoredRequest{Method: "GET", Path: "/"}, nil)
	if err == nil || !IsDialError(err) {
		t.Errorf("a forbidden address was dialed: %v", err)
	}
}

// The description is stored in a protobuf string, which must be valid UTF-8.
func TestDescribeErrorReturnsBoundedValidUTF8(t *testing.T) {
	t.Parallel()
	for name, errText := range map[string]string{
		"no UTF-8": "\xff\xfe", "rune split by truncation": "x" + strings.Repeat("é", 300),
		"long": strings.Repeat("x", 10_000),
	} {
		text := DescribeError(errors.New(errText), 0, "DefaultAsync")
		if !utf8.ValidString(text) {
			t.Errorf("%s: DescribeError() = %q, want valid UTF-8", name, text)
		}
		if text == "" || len(text) > 300 {
			t.Errorf("%s: DescribeError() has %d bytes, want 1 to 300", name, len(text))
		}
	}
}

func TestRequestOfTheQueueHasTheFunctionsHostName(t *testing.T) {
	t.Parallel()
	const address = "10.0.0.1:80"
	withoutHost := httptest.NewRequest(http.MethodPost, "/async-function/f/cleanup", nil)
	withoutHost.Host = "" // as HTTP/1.0 allows
	fromCaller := NewStoredRequest(withoutHost, "/cleanup", "", nil, "/function/f", false)
	for _, c := range []struct{ hosts, addedHost, want string }{
		{"", "", address},
		{"*.example.com", "", address},
		{"*.example.com, shop.example.com, a.example.com", "", "shop.example.com"},
		{"f.localhost", "", "f.localhost"},
		{"f.localhost", "f.localhost", address},
		{"example.com/api, f.localhost", "f.localhost", "example.com"},
	} {
		target := targetAt(address)
		*target.Spec, _ = function.Parse("f", map[string]string{function.AnnotationHost: c.hosts})
		target.Spec.AddedHost = c.addedHost
		target.Spec.KeepPrefix = true
		o := target.newOutboundRequest(&wire.StoredRequest{Method: http.MethodPost, Path: "/cleanup"})
		if o.host != c.want || o.path != "/function/f/cleanup" {
			t.Errorf("with %q: sent to %s%s, want %s/function/f/cleanup", c.hosts, o.host, o.path, c.want)
		}
		if o := target.newOutboundRequest(fromCaller); o.host != address {
			t.Errorf("with %q: a caller's request has the host %s, want the replica's address", c.hosts, o.host)
		}
	}
}
