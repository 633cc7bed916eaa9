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
		n, _ := io.CopyN(io.Discard, r, size)
		received <- n
	}))
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = io.WriteString(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 100000\r\n\r\n")
	_ = c.SetDeadline(time.Now().Add(100 * time.Millisecond))
	if n, _ := c.Read(make([]byte, 1)); n > 0 {
		t.Fatal("the response came before the upload, want it afterwards, because curl and Go would stop sending")
	}
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	_, _ = io.WriteString(c, strings.Repeat("x", size))
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-received:
		if got != size {
			t.Errorf("the function received %d bytes, want %d", got, size)
		}
	case <-time.After(testkit.Deadline):
		t.Error("the function is still reading, want it to have the whole body")
	}
	p.waitForIdle(t)
}

// The function's response races with the first read of the body, which sends 100 Continue.
func TestCallerIsAskedForAcknowledgedBody(t *testing.T) {
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n")
		_, _ = io.Copy(io.Discard, r)
	}))
	for range 100 {
		c, err := net.Dial("tcp", p.addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		_, _ = io.WriteString(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n")
		got, err := bufio.NewReader(c).ReadString('\r')
		_ = c.Close()
		if want := "HTTP/1.1 100 Continue\r"; got != want {
			t.Fatalf("first status line = %q (%v), want %q", got, err, want)
		}
	}
	p.waitForIdle(t)
}
