package proxy

import (
	"bufio"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// FuzzFields checks that any request header is forwarded as exactly one valid header: ordinary fields are
// unchanged, hop-by-hop and reserved fields are removed, and X-Forwarded-* values from the caller are kept
// only if it is a trusted proxy.
func FuzzFields(f *testing.F) {
	f.Add("Accept: a\r\nX-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https\r\nForwarded: for=10.0.0.1", true)
	f.Add("Connection: close, X-Forwarded-For\r\nX-Forwarded-For: 10.0.0.1\r\nSlimFaas-Try-Number: 1", false)
	f.Add("Connection: te\r\nTE: trailers, gzip\r\nKeep-Alive: 1\r\nUpgrade: h2c\r\nTransfer-Encoding: chunked", true)
	f.Add("X: a\r\n b\r\nContent-Length: 0\r\nX-Forwarded-Prefix: /a//\r\nX-Forwarded-Prefix: \xff", true)
	f.Fuzz(func(t *testing.T, input string, fromTrustedProxy bool) {
		received, err := http.ReadRequest(
			bufio.NewReader(strings.NewReader("GET / HTTP/1.1\r\nHost: h\r\nA: a\r\n" + input + "\r\n\r\n")))
		if err != nil {
			t.Skip("net/http rejects this request")
		}
		x := &exchange{inboundHeaderInfo: header.Request{
			Header:           received.Header,
			Host:             received.Host,
			PeerIP:           "203.0.113.5",
			FromTrustedProxy: fromTrustedProxy,
			Prefix:           "/function/f",
		}}
		var fields []byte
		x.yieldHeaderFields(func(name, value string) { fields = http1.AppendField(fields, name, value) })
		reader := bufio.NewReader(strings.NewReader("GET / HTTP/1.1\r\nHost: h\r\n" + string(fields) + "\r\nEND"))
		forwarded, err := http.ReadRequest(reader)
		if err != nil {
			t.Fatalf("%q was forwarded as an invalid header: %v", input, err)
		}
		if remainder, _ := io.ReadAll(reader); string(remainder) != "END" {
			t.Fatalf("%q became more than one header: %q is left", input, remainder)
		}
		for name, values := range forwarded.Header {
			switch {
			case name == "Te" && strings.Join(values, "") == "trailers":
			case name == header.HopsField && slices.Equal(values, []string{header.NextHops(received.Header)}):
			case header.IsHopByHop(name) || header.IsReserved(name):
				t.Errorf("%q: %s reached the function", input, name)
			case !strings.HasPrefix(name, "X-Forwarded-") && name != "Forwarded" && name != "Content-Length" &&
				!slices.EqualFunc(values, received.Header[name], func(a, b string) bool { return a == strings.Trim(b, " \t") }):
				t.Errorf("%q: %s is %q, was %q", input, name, values, received.Header[name])
			}
		}
		if len(forwarded.TransferEncoding) > 0 || forwarded.ContentLength > 0 {
			t.Errorf("%q: the forwarded header declares a body", input)
		}
		forwardedFor := forwarded.Header["X-Forwarded-For"]
		if len(forwardedFor) != 1 || !strings.HasSuffix(", "+forwardedFor[0], ", 203.0.113.5") ||
			!fromTrustedProxy && forwardedFor[0] != "203.0.113.5" {
			t.Errorf("%q: X-Forwarded-For is %q", input, forwardedFor)
		}
		if fromTrustedProxy {
			return
		}
		for name, want := range map[string]string{
			"X-Forwarded-Proto": "http", "X-Forwarded-Host": "h", "X-Forwarded-Prefix": "/function/f", "Forwarded": "",
		} {
			if got := strings.Join(forwarded.Header[name], "\n"); got != want {
				t.Errorf("%q: forwarded %s = %q, want %q", input, name, got, want)
			}
		}
	})
}
