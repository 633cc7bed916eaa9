package upstream

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRequestHeaderEncoding(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		header RequestHeader
		want   string
	}{
		"plain": {RequestHeader{
			Method: "GET",
			Target: "/a?b",
			Host:   "h:1",
		}, "GET /a?b HTTP/1.1\r\nHost: h:1\r\n"},
		"target is verbatim": {RequestHeader{
			Method: "GET",
			Target: "//a/../%2e%2F;x?&&=%%",
			Host:   "h",
		}, "GET //a/../%2e%2F;x?&&=%% HTTP/1.1\r\nHost: h\r\n"},
		"no path":    {RequestHeader{Method: "GET", Target: "", Host: "h"}, "GET / HTTP/1.1\r\nHost: h\r\n"},
		"query only": {RequestHeader{Method: "GET", Target: "?a", Host: "h"}, "GET /?a HTTP/1.1\r\nHost: h\r\n"},
		"line breaks are escaped": {RequestHeader{
			Method: "GET",
			Target: "/a b\r\nX: y\x7f",
			Host:   "h",
		}, "GET /a%20b%0D%0AX:%20y%7F HTTP/1.1\r\nHost: h\r\n"},
		"known length": {RequestHeader{
			Method:        "GET",
			Target:        "/",
			Host:          "h",
			ContentLength: 5,
		}, "GET / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n"},
		"unknown length": {RequestHeader{
			Method:        "GET",
			Target:        "/",
			Host:          "h",
			ContentLength: -1,
		}, "GET / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n"},
		"POST without body": {RequestHeader{Method: "POST", Target: "/", Host: "h"},
			"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n"},
	} {
		if got := string(appendRequestStart(nil, c.header)); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if got := string(http1.AppendField(nil, "X-A", "one\r\nX-B: two")); got != "X-A: one  X-B: two\r\n" {
		t.Errorf("a field became %q", got)
	}
}

// FuzzHead checks that no target or field value can add a line to the request header (the "head") or split
// its request line.
func FuzzHead(f *testing.F) {
	f.Add("/a?b", "value")
	f.Add("/a HTTP/1.1\r\nX: y\r\n\r\nGET /b", "v\r\nX: y")
	f.Fuzz(func(t *testing.T, target, value string) {
		b := http1.AppendField(appendRequestStart(nil, RequestHeader{Method: "GET", Target: target, Host: "h"}),
			"X-Value", value)
		if lines := bytes.Count(b, []byte("\r\n")); lines != 3 || bytes.Count(b, []byte("\n")) != 3 {
			t.Fatalf("%q has %d lines", b, lines)
		}
		if line, _, _ := bytes.Cut(b, []byte("\r\n")); bytes.Count(line, []byte(" ")) != 2 {
			t.Fatalf("request line = %q, want 2 spaces in it", line)
		}
	})
}

// bufferConn is a net.Conn backed by a buffer.
type bufferConn struct {
	net.Conn
	bytes.Buffer
}

func (c *bufferConn) Write(p []byte) (int, error) { return c.Buffer.Write(p) }
func (c *bufferConn) Read(p []byte) (int, error)  { return c.Buffer.Read(p) }

func TestSendBody(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("0123456789abcdef", 10000)
	for name, c := range map[string]struct {
		body        io.Reader
		length      int64
		want        string // after removing the chunk framing
		wantReadErr error
	}{
		"known length":                    {strings.NewReader("hello"), 5, "hello", nil},
		"chunked":                         {strings.NewReader("hello"), -1, "hello", nil},
		"chunked, large":                  {strings.NewReader(large), -1, large, nil},
		"known length, large":             {strings.NewReader(large), int64(len(large)), large, nil},
		"one byte per read":               {iotest.OneByteReader(strings.NewReader("hello")), -1, "hello", nil},
		"EOF together with the last data": {iotest.DataErrReader(strings.NewReader("hello")), -1, "hello", nil},
		"empty":                           {strings.NewReader(""), -1, "", nil},
		"shorter than declared":           {strings.NewReader("hell"), 5, "hell", io.ErrUnexpectedEOF},
		"read error": {io.MultiReader(strings.NewReader("he"), iotest.ErrReader(io.ErrClosedPipe)), 5, "he",
			io.ErrClosedPipe},
	} {
		fakeConn := &bufferConn{}
		readErr, writeErr := (&Conn{Conn: fakeConn}).SendBody(c.body, c.length)
		if !errors.Is(readErr, c.wantReadErr) {
			t.Errorf("%s: read error of SendBody() = %v, want %v", name, readErr, c.wantReadErr)
		}
		if writeErr != nil {
			t.Errorf("%s: write error of SendBody() = %v, want nil", name, writeErr)
		}
		got := fakeConn.String()
		if c.length < 0 {
			r, err := http.ReadRequest(
				bufio.NewReader(strings.NewReader("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n" + got)))
			if err != nil {
				t.Fatal(err)
			}
			content, err := io.ReadAll(r.Body)
			if err != nil {
				t.Errorf("%s: decoding the chunks that SendBody() wrote: %v", name, err)
			}
			got = string(content)
		}
		if got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, len(got), len(c.want))
		}
	}
	if readErr, _ := (&Conn{Conn: &bufferConn{}}).SendBody(strings.NewReader("hello"), 4); readErr == nil {
		t.Error("a body longer than its length is no error")
	}
}

func TestReadResponse(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		method, rawResponse string
		wantStatus          int // 0: an error is expected
		body                string
		want1xx             int
		wantReusable        bool
	}{
		"known length": {"GET", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi", 200, "hi", 0, true},
		"chunked": {"GET", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n",
			200, "hi", 0, true},
		"body ends at EOF": {"GET", "HTTP/1.1 200 OK\r\n\r\nhi", 200, "hi", 0, false},
		"Connection: close": {"GET", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi",
			200, "hi", 0, false},
		"HTTP/1.0":                    {"GET", "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nhi", 200, "hi", 0, false},
		"head":                        {"HEAD", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", 200, "", 0, true},
		"no content":                  {"GET", "HTTP/1.1 204 No Content\r\n\r\n", 204, "", 0, true},
		"unsolicited second response": {"GET", "HTTP/1.1 204 No Content\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", 204, "", 0, false},
		"1xx responses first": {"GET", "HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n" +
			"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", 200, "", 2, true},
		"unrequested upgrade": {"GET", "HTTP/1.1 101 Switching Protocols\r\n\r\n", 0, "", 0, false},
		"status below 100":    {"GET", "HTTP/1.1 099 Odd\r\n\r\n", 0, "", 0, false},
		"not HTTP":            {"GET", "SSH-2.0-OpenSSH_9.2\r\n", 0, "", 0, false},
		"two lengths": {"GET", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nhi",
			0, "", 0, false},
		"oversized header": {"GET", "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 2000) + "\r\n\r\n",
			0, "", 0, false},
		"1xx responses exceed the header limit": {"GET", strings.Repeat("HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\n", 100),
			0, "", -1, false},
		"large body": {"GET", "HTTP/1.1 200 OK\r\nContent-Length: 5000\r\n\r\n" + strings.Repeat("x", 5000), 200,
			strings.Repeat("x", 5000), 0, true},
		"truncated header": {"GET", "HTTP/1.1 200 OK\r\nContent-Le", 0, "", 0, false},
	} {
		fakeConn := &bufferConn{}
		fakeConn.WriteString(c.rawResponse)
		conn := &Conn{Conn: fakeConn, rawSocket: fakeConn, maxHeaderBytes: 1000, method: c.method}
		conn.reader = bufio.NewReaderSize((*headerLimitReader)(conn), 16)
		got1xx := 0
		resp, err := conn.ReadResponse(func(*http.Response) { got1xx++ })
		if c.wantStatus == 0 {
			if err == nil {
				t.Errorf("%s: got status %d, want an error", name, resp.StatusCode)
			}
			continue
		}
		if err != nil || resp.StatusCode != c.wantStatus || got1xx != c.want1xx {
			t.Errorf("%s: %v, %v, %d informational responses", name, resp, err, got1xx)
			continue
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || string(body) != c.body {
			t.Errorf("%s: body = %q, %v, want %q", name, body, err, c.body)
		}
		if got := conn.IsReusable(resp); got != c.wantReusable {
			t.Errorf("%s: reusable is %v", name, got)
		}
	}
}

// Only duplicate lines are removed, however the input is split into reads. An empty want means unchanged.
func TestDedupeChunkedField(t *testing.T) {
	t.Parallel()
	const statusLine, chunkedField, duplicate = "HTTP/1.1 200 OK\r\n", "Transfer-Encoding: chunked\r\n", "transfer-encoding:CHUNKED\r\n"
	for input, want := range map[string]string{
		statusLine + "A: b\r\n" + chunkedField + "C: d\r\n" + duplicate + duplicate + "E: f\r\n\r\n": statusLine +
			"A: b\r\n" + chunkedField +
			"C: d\r\nE: f\r\n\r\n",
		"HTTP/1.1 200 OK\n" + chunkedField + "Transfer-Encoding: chunked\n\n": "HTTP/1.1 200 OK\n" +
			chunkedField + "\n",
		statusLine + chunkedField + "Transfer-Encoding: chunked\r\n , gzip\r\n\r\n": "",
		statusLine + chunkedField + "Transfer-Encoding: gzip\r\n\r\n":               "",
		statusLine + chunkedField + "\r\n" + duplicate + "\r\n":                     "", // the body is not touched
		statusLine + chunkedField + "Transf":                                        "",
		"SSH-2.0-OpenSSH_9.2\r\n" + chunkedField + chunkedField:                     "",
		"A": "",
	} {
		for name, r := range map[string]io.Reader{
			"whole": strings.NewReader(input), "one byte per read": iotest.OneByteReader(strings.NewReader(input)),
		} {
			buffered := bufio.NewReader(r)
			dedupeChunkedField(buffered)
			got, err := io.ReadAll(buffered)
			if err != nil {
				t.Errorf("%s: reading after dedupeChunkedField(%q): %v", name, input, err)
			}
			if want := cmp.Or(want, input); string(got) != want {
				t.Errorf("%s: dedupeChunkedField(%q) left %q, want %q", name, input, got, want)
			}
		}
	}
}

func TestPoolReusesConnectionsUntilExpiredOrClosed(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.RemoteAddr)
	}))
	defer server.Close()
	address := server.Listener.Addr().String()
	pool := NewPool(Options{MaxIdlePerAddress: 1, IdleTimeout: time.Minute, MaxHeaderBytes: 10000})
	defer pool.Close()
	getConn := func() *Conn {
		c, err := pool.getConn(t.Context(), address, ReuseAny)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	roundTrip := func(c *Conn) (peer string) {
		if _, err := c.Send(RequestHeader{Method: "GET", Target: "/", Host: address}); err != nil {
			t.Fatal(err)
		}
		resp, err := c.ReadResponse(nil)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || !c.IsReusable(resp) {
			t.Fatal(err)
		}
		return string(body)
	}
	first, second := getConn(), getConn()
	if first.wasReused || roundTrip(first) == roundTrip(second) {
		t.Fatal("two concurrent exchanges share a connection")
	}
	firstLocalAddr := first.LocalAddr().String()
	first.Release(&http.Response{})
	second.Release(&http.Response{}) // exceeds MaxIdlePerAddress
	if pool.IdleCount() != 1 {
		t.Fatalf("IdleCount() = %d, want 1", pool.IdleCount())
	}
	first = getConn()
	if !first.wasReused || first.LocalAddr().String() != firstLocalAddr || roundTrip(first) != firstLocalAddr {
		t.Error("an idle connection is not used again")
	}
	first.Release(&http.Response{})
	server.CloseClientConnections()
	testkit.Eventually(t, 5*time.Second, "the close is visible on the idle connection", func() bool {
		return !first.idleChecker.isIdle()
	})
	if fresh := getConn(); fresh.wasReused {
		t.Error("the pool returned a connection that the function had closed")
	} else {
		roundTrip(fresh)
		fresh.Release(&http.Response{})
	}
	pool.options.IdleTimeout = 0
	if fresh := getConn(); fresh.wasReused {
		t.Error("the pool returned an expired connection")
	} else {
		_ = fresh.Close()
	}
}
