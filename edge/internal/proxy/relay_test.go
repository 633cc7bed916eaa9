package proxy_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A function's write may end anywhere in the chunk framing. The data before that point must not wait for the rest.
func TestChunkIsForwardedBeforeFollowingFramingIsComplete(t *testing.T) {
	t.Parallel()
	for _, framing := range []string{"", "\r", "\r\n", "\r\n5", "\r\n5\r"} {
		p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst"+framing)
			_, _ = io.Copy(io.Discard, r)
		}))
		for _, client := range []*http.Client{testkit.Client, newH2CClient(t)} {
			resp, err := client.Get(p.url + "/function/fib")
			if err != nil {
				t.Fatalf("followed by %q: %v", framing, err)
			}
			first := make([]byte, len("first"))
			if _, err := io.ReadFull(resp.Body, first); err != nil || string(first) != "first" {
				t.Errorf("followed by %q, %s: got %q, %v", framing, resp.Proto, first, err)
			}
			_ = resp.Body.Close()
		}
	}
}
