package proxy_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestFunctionGetsBodyAfterAcknowledgingRequest(t *testing.T) {
	t.Parallel()
	const size = 100_000
	received := make(chan int64, 1)
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n")
		n, _ := io.Copy(io.Discard, r) // ends only if the connection is not reused
		received <- n
	}))
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	_, _ = io.WriteString(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 100000\r\n\r\n")
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(c, strings.Repeat("x", size))
	_ = c.Close()
	select {
	case got := <-received:
		if got != size {
			t.Errorf("the function received %d bytes, want %d", got, size)
		}
	case <-time.After(testkit.Deadline):
		t.Error("the connection to the function is open, want it closed")
	}
	p.waitForIdle(t)
}
