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

// isSimpleByRequest maps raw requests to whether they are simple, that is, whether ReadRequest parses them
// instead of leaving them to net/http.
var isSimpleByRequest = map[string]bool{
	"GET / HTTP/1.1\r\nHost: x\r\n\r\n":                                                     true,
	"GET /a/../b%2F?q=%zz&&=# HTTP/1.1\r\nhost: x:80\r\n\r\n":                               true,
	"GET //a HTTP/1.1\r\nHost: [::1]:80\r\nx-a:\t1 \r\nX-A:2\r\nCookie: a; b\r\n\r\nGET":    true,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhiGET / HTTP/1.1":               true,
	"DELETE / HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: Keep-Alive\r\n\r\n":   true,
	"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nhi":                              false,
	"GET / HTTP/1.1\r\nHost: x\r\n":                                                         false,
	"GET / HTTP/1.1\r\n\r\n":                                                                false,
	"GET / HTTP/1.1\r\nHost:\r\n\r\n":                                                       false,
	"GET / HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n":                                          false,
	"GET / HTTP/1.1\r\nHost: x/y\r\n\r\n":                                                   false,
	"GET / HTTP/1.0\r\nHost: x\r\n\r\n":                                                     false,
	"GET  / HTTP/1.1\r\nHost: x\r\n\r\n":                                                    false,
	"GET /a b HTTP/1.1\r\nHost: x\r\n\r\n":                                                  false,
	"GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n":                                                  false,
	"GET /\xe9 HTTP/1.1\r\nHost: x\r\n\r\n":                                                 false,
	"GET http://x/ HTTP/1.1\r\nHost: x\r\n\r\n":                                             false,
	"get / HTTP/1.1\r\nHost: x\r\n\r\n":                                                     false,
	"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n":                                                    false,
	"GET / HTTP/1.1\nHost: x\n\n":                                                           false,
	"GET / HTTP/1.1\r\nHost: x\r\nX: a\nTransfer-Encoding: chunked\r\n\r\n":                 false,
	"GET / HTTP/1.1\r\nHost: x\r\nX: a\r\n b\r\n\r\n":                                       false,
	"GET / HTTP/1.1\r\nHost: x\r\nX : a\r\n\r\n":                                            false,
	"GET / HTTP/1.1\r\nHost: x\r\nPragma: no-cache\r\n\r\n":                                 false,
	"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n":                                false,
	"GET / HTTP/1.1\r\nHost: x\r\nConnection: X-A\r\nX-A: 1\r\n\r\n":                        false,
	"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n":             false,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\nx":         false,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: +1\r\n\r\nx":                             false,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: x\r\n\r\nx":      false,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\nx":      false,
	"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 999999999999999\r\n\r\nx":                false,
	"GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n":        false,
	"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n":                                                      false,
	"GET / HTTP/1.1\r\nHost: x\r\nContent-Length : 1\r\nContent-Length: 0\r\n\r\nGET / HTT": false,
}

func TestSimpleRequestClassification(t *testing.T) {
	t.Parallel()
	for raw, wantSimple := range isSimpleByRequest {
		if got := compareRequestWithNetHTTP(t, []byte(raw)); got != wantSimple {
			t.Errorf("%q: simple %v, want %v", raw, got, wantSimple)
		}
	}
}

// FuzzReadRequest checks that ReadRequest either declines its input or parses it exactly as http.ReadRequest
// does.
func FuzzReadRequest(f *testing.F) {
	for raw := range isSimpleByRequest {
		f.Add([]byte(raw))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		compareRequestWithNetHTTP(t, raw)
		checkEveryPrefix(t, raw)
	})
}

func TestEveryPrefixOfLargeRequestAsksForMore(t *testing.T) {
	t.Parallel()
	header := "POST / HTTP/1.1\r\nHost: x\r\nCookie: " + strings.Repeat("c", 5000) + "\r\nContent-Length: 11000\r\n\r\n"
	raw := []byte(header + strings.Repeat("b", 11000))
	if !compareRequestWithNetHTTP(t, raw) {
		t.Fatal("the request is not simple")
	}
	checkEveryPrefix(t, raw)
}

// checkEveryPrefix checks that wherever a simple request is cut after its method, the parser asks for more bytes, but
// not for more than the request has.
func checkEveryPrefix(t *testing.T, input []byte) {
	t.Helper()
	parser := RequestParser{AllowClose: true, MaxHeaderBytes: len(input)}
	whole, total := parser.Read(t.Context(), input)
	if whole == nil {
		return
	}
	for cut := len(whole.Method) + 1; cut < total; cut++ {
		if r, size := parser.Read(t.Context(), input[:cut]); r != nil || size <= cut || size > total {
			t.Fatalf("the first %d of %d bytes of %.200q give %v and the size %d", cut, total, input, r, size)
		}
	}
}

func TestParserDoesNotAskForMoreOfOtherHeaders(t *testing.T) {
	t.Parallel()
	const simple = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
	for name, c := range map[string]struct {
		input          string
		maxHeaderBytes int
	}{
		"bare line feeds":          {"GET / HTTP/1.1\nHost: x\n\n", 100},
		"another method":           {"HEAD / HTTP/1.1\r\n", 100},
		"another protocol":         {"\x16\x03\x01", 100},
		"a complete, large header": {simple, len(simple) - 1},
		"the start of a large one": {simple[:20], 20},
		"without MaxHeaderBytes":   {simple[:20], 0},
	} {
		parser := RequestParser{MaxHeaderBytes: c.maxHeaderBytes}
		if r, size := parser.Read(t.Context(), []byte(c.input)); r != nil || size != 0 {
			t.Errorf("%s: got %v and the size %d", name, r, size)
		}
	}
}

// compareRequestWithNetHTTP reports whether ReadRequest accepts input, and fails the test if net/http parses
// it differently.
func compareRequestWithNetHTTP(t *testing.T, input []byte) (isSimple bool) {
	t.Helper()
	ours, size := (&RequestParser{AllowClose: true}).Read(t.Context(), bytes.Clone(input))
	if ours == nil {
		return false
	}
	withoutClose, _ := ReadRequest(t.Context(), input)
	if (withoutClose != nil) != (!ours.Close && ours.ProtoMinor == 1) {
		t.Fatalf("%q without AllowClose is %+v", input, withoutClose)
	}
	source := bytes.NewReader(input)
	r := bufio.NewReader(source)
	theirs, err := http.ReadRequest(r)
	if err != nil {
		t.Fatalf("%q is simple, and net/http returns %v", input, err)
	}
	body, err := io.ReadAll(theirs.Body)
	if err != nil {
		t.Fatalf("the body of %q is there, and net/http returns %v", input, err)
	}
	if consumedBytes := len(input) - source.Len() - r.Buffered(); consumedBytes != size {
		t.Fatalf("%q ends at %d, and for net/http at %d", input, size, consumedBytes)
	}
	ourBody, _ := io.ReadAll(ours.Body)
	if !bytes.Equal(ourBody, body) || !bytes.Equal(BodyOf(ours), body) {
		t.Fatalf("the body of %q is %q, and for net/http %q", input, ourBody, body)
	}
	ours.Body = nil
	theirs.Body = nil
	theirs = theirs.WithContext(t.Context())
	if !reflect.DeepEqual(ours, theirs) {
		t.Fatalf("%q is\n%+v\nand for net/http\n%+v", input, ours, theirs)
	}
	if strings.ContainsAny(ours.Host, " /\\@,") {
		t.Fatalf("the host %q", ours.Host)
	}
	return withoutClose != nil
}
