package http1

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// isSimpleByResponse maps raw responses to whether they are simple and complete, so that Read takes their body too.
var isSimpleByResponse = map[string]bool{
	"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\nhelloHTTP/1.1":                    true,
	"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n":                                                      true,
	"HTTP/1.1 201 \r\nX-A:\r\nContent-Length: 1\r\n\r\nx":                                                      true,
	"HTTP/1.1 200 OK\r\ncontent-LENGTH: 1\r\nx-a: 1\r\nX-A: 2\r\nSet-Cookie: a\r\nset-cookie:\t b \t\r\n\r\nx": true,
	// incomplete
	"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhel":                                                    false,
	"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n":                                                           false,
	"HTTP/1.1 599\r\nContent-Length: 1\r\n\r\nx":                                                         false,
	"HTTP/1.1 200 OK\r\nContent-Length: 5\r\ncontent-length: 5\r\n\r\nhello":                             false,
	"HTTP/1.1 200 OK\r\nContent-Length: 5, 5\r\n\r\nhello":                                               false,
	"HTTP/1.1 200 OK\r\nContent-Length: +5\r\n\r\nhello":                                                 false,
	"HTTP/1.1 200 OK\r\nContent-Length: 9999999999999999\r\n\r\nhello":                                   false,
	"HTTP/1.1 200 OK\r\nContent-Length: \r\n\r\n":                                                        false,
	"HTTP/1.1 200 OK\r\nX-A: 1\r\n\r\nhello":                                                             false,
	"HTTP/1.1 200 OK\r\n\r\nhello":                                                                       false,
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n":                           false,
	"HTTP/1.1 200 OK\r\nContent-Length: 5\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n":                false,
	"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx":                                 false,
	"HTTP/1.1 200 OK\r\nTrailer: X-A\r\nContent-Length: 1\r\n\r\nx":                                      false,
	"HTTP/1.1 200 OK\r\nPragma: no-cache\r\nContent-Length: 1\r\n\r\nx":                                  false,
	"HTTP/1.1 103 Early Hints\r\nContent-Length: 1\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx": false,
	"HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n":                                             false,
	"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\nx":                                                      false,
	"HTTP/1.1 2000 OK\r\nContent-Length: 1\r\n\r\nx":                                                     false,
	"HTTP/1.1 200 OK\r\nX-A: 1\r\n 2\r\nContent-Length: 1\r\n\r\nx":                                      false,
	"HTTP/1.1 200 OK\r\nContent-Length : 1\r\n\r\nx":                                                     false,
	"HTTP/1.1 200 OK\r\nX-A: 1\nContent-Length: 1\r\n\r\nx":                                              false,
	"HTTP/1.1 200 OK\r\nX-A: 1\rContent-Length: 1\r\n\r\nx":                                              false,
	"HTTP/1.1 200 OK\r\nX-A: \xe9\r\nContent-Length: 1\r\n\r\nx":                                         false,
	"HTTP/1.1 200 OK\r\nContent-Length: 1\n\r\nxHTTP/1.1 200 OK\r\nX-A: 1\r\n\r\n":                       false,
	"\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx":                                              false,
}

func TestSimpleResponseClassification(t *testing.T) {
	t.Parallel()
	for raw, simple := range isSimpleByResponse {
		if got := compareResponseWithNetHTTP(t, []byte(raw)); got != simple {
			t.Errorf("%q: simple %v, want %v", raw, got, simple)
		}
	}
}

// isSimpleByConnectionValue maps values of the Connection field to whether a response with that value is simple.
var isSimpleByConnectionValue = map[string]bool{
	"keep-alive":                           true,
	"Keep-Alive\r\nKeep-Alive: timeout=5":  true,
	"\tKEEP-ALIVE ":                        true,
	"keep-alive\r\nconnection: keep-alive": true,
	"":                                     false,
	"keep-alive, close":                    false,
	"keep-alive, X-A\r\nX-A: 1":            false,
	"keep-alive\r\nConnection: close":      false,
	"close\r\nConnection: keep-alive":      false,
	"keep-alive\r\n , close":               false,
	"keep-alive\r\nUpgrade: h2c":           false,
	"\u212aeep-alive":                      false, // the Kelvin sign equals k under Unicode case folding
}

func responseWithConnectionField(value string) []byte {
	return []byte("HTTP/1.1 200 OK\r\nConnection: " + value + "\r\nContent-Length: 1\r\n\r\nx")
}

func TestOnlyConnectionKeepAliveIsSimple(t *testing.T) {
	t.Parallel()
	for value, simple := range isSimpleByConnectionValue {
		if got := compareResponseWithNetHTTP(t, responseWithConnectionField(value)); got != simple {
			t.Errorf("Connection: %q: simple %v, want %v", value, got, simple)
		}
	}
}

// FuzzReadResponse checks that Read either declines its input, or parses it exactly as http.ReadResponse does.
func FuzzReadResponse(f *testing.F) {
	for raw := range isSimpleByResponse {
		f.Add([]byte(raw))
	}
	for value := range isSimpleByConnectionValue {
		f.Add(responseWithConnectionField(value))
	}
	f.Add([]byte("HTTP/1.1 204 No Content\r\nPragma: no-cache\r\nCache-Control: no-store\r\n\r\n"))
	f.Add([]byte("HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		compareResponseWithNetHTTP(t, raw)
		compareResponseHeaderWithNetHTTP(t, raw)
	})
}

// compareResponseHeaderWithNetHTTP fails the test if ReadHeader accepts input and net/http parses it differently.
func compareResponseHeaderWithNetHTTP(t *testing.T, input []byte) {
	t.Helper()
	ours, size := new(ResponseParser).ReadHeader(input)
	if ours == nil {
		return
	}
	r := bufio.NewReader(bytes.NewReader(input[:size]))
	theirs, err := http.ReadResponse(r, nil)
	if err != nil || r.Buffered() > 0 {
		t.Fatalf("net/http leaves %d bytes of the header of %q, and returns %v", r.Buffered(), input, err)
	}
	if theirs.Body != http.NoBody {
		theirs.Body = nil
	}
	if !reflect.DeepEqual(ours, theirs) {
		t.Fatalf("%q is\n%+v\nand for net/http\n%+v", input, ours, theirs)
	}
}

// readSimpleResponse returns the simple response that is entirely in r's buffer. Otherwise it consumes nothing.
func readSimpleResponse(r *bufio.Reader) *http.Response {
	buffered, _ := r.Peek(r.Buffered())
	resp, size := new(ResponseParser).Read(buffered)
	if resp == nil || resp.Body == nil || resp.Close || !statusAllowsBody(resp.StatusCode) {
		return nil
	}
	_, _ = r.Discard(size)
	return resp
}

// compareResponseWithNetHTTP reports whether readSimpleResponse accepts input, and fails the test if net/http
// parses it differently.
func compareResponseWithNetHTTP(t *testing.T, input []byte) (isSimple bool) {
	t.Helper()
	r := bufio.NewReaderSize(bytes.NewReader(input), 8<<10)
	_, _ = r.Peek(1)
	bufferedBefore := r.Buffered()
	ours := readSimpleResponse(r)
	if ours == nil {
		if r.Buffered() != bufferedBefore {
			t.Fatalf("%q is not simple, and %d bytes are gone", input, bufferedBefore-r.Buffered())
		}
		return false
	}
	netHTTPReader := bufio.NewReader(bytes.NewReader(input))
	theirs, err := http.ReadResponse(netHTTPReader, nil)
	if err != nil {
		t.Fatalf("%q is simple, and net/http returns %v", input, err)
	}
	if (ours.Body == http.NoBody) != (theirs.Body == http.NoBody) {
		t.Fatalf("%q: a body %v, and for net/http %v", input, ours.Body, theirs.Body)
	}
	buffered := BufferedBody(ours.Body)
	ourBody, _ := io.ReadAll(ours.Body)
	body, err := io.ReadAll(theirs.Body)
	if err != nil || !bytes.Equal(ourBody, body) || !bytes.Equal(buffered, body) {
		t.Fatalf("the body of %q is %q, and for net/http %q (%v)", input, ourBody, body, err)
	}
	ourUnread, _ := io.ReadAll(r)
	theirUnread, _ := io.ReadAll(netHTTPReader)
	if !bytes.Equal(ourUnread, theirUnread) {
		t.Fatalf("%q: it is followed by %q, and for net/http %q", input, ourUnread, theirUnread)
	}
	ours.Body = nil
	theirs.Body = nil
	ours.Status = strings.TrimLeft(ours.Status, " ")
	if !reflect.DeepEqual(ours, theirs) {
		t.Fatalf("%q is\n%+v\nand for net/http\n%+v", input, ours, theirs)
	}
	return true
}

func TestResponseHeaderValuesOutliveNextRead(t *testing.T) {
	t.Parallel()
	var parser ResponseParser
	readValues := func(value string) []string {
		raw := "HTTP/1.1 200 OK\r\nA: " + value + "\r\nContent-Length: 0\r\n\r\n"
		resp, _ := parser.Read([]byte(raw))
		return resp.Header["A"]
	}
	if first, second := readValues("1"), readValues("2"); first[0] != "1" || second[0] != "2" {
		t.Errorf("got %q and %q, want 1 and 2", first, second)
	}
}
