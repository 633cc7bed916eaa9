package upstream

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// receiveResponse returns the response that begins with input, once all of input has arrived, and the replica's socket.
func receiveResponse(t *testing.T, input string) (*Conn, *http.Response, *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	pool := New()
	t.Cleanup(pool.Close)
	c, err := pool.getConn(t.Context(), listener.Addr().String(), ReuseNever)
	if err != nil {
		t.Fatal(err)
	}
	replica, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Close(), replica.Close() })
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(replica, input); err != nil {
		t.Fatal(err)
	}
	raw, _ := replica.SyscallConn()
	testkit.Eventually(t, time.Minute, "the response has arrived", func() (hasArrived bool) {
		_ = raw.Control(func(fd uintptr) { hasArrived = socket.UnackedBytes(fd) == 0 })
		return hasArrived
	})
	resp, err := c.ReadResponse(nil)
	if err != nil {
		t.Fatal(err)
	}
	return c, resp, replica
}

func TestFirstReadReturnsAllThatHasArrived(t *testing.T) {
	t.Parallel()
	for name, header := range map[string]string{
		"with a length": "HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n",
		"chunked":       fmt.Sprintf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", 100000),
		"until the end": "HTTP/1.1 200 OK\r\n\r\n",
	} {
		fillingBytes := readBufferSize - len(header)
		for _, want := range []int{fillingBytes - 1, fillingBytes, fillingBytes + 1, 3 * readBufferSize} {
			_, resp, _ := receiveResponse(t, header+strings.Repeat("x", want))
			if got, err := resp.Body.Read(make([]byte, 32<<10)); got != want || err != nil {
				t.Errorf("%s: Read() = %d, %v; want %d, nil", name, got, err, want)
			}
		}
	}
}

// A response that ends with its connection would otherwise look complete.
func TestResetRightAfterTheBufferFollowsItsBytes(t *testing.T) {
	t.Parallel()
	const header = "HTTP/1.1 200 OK\r\n\r\n"
	want := readBufferSize - len(header)
	c, resp, replica := receiveResponse(t, header+strings.Repeat("x", want))
	defer resp.Body.Close()
	_, _ = replica.SetLinger(0), replica.Close()
	testkit.Eventually(t, time.Minute, "the reset has arrived", c.isReadable)
	buffer := make([]byte, 32<<10)
	if got, err := resp.Body.Read(buffer); got != want || err != nil {
		t.Errorf("first Read() = %d, %v; want %d, nil", got, err, want)
	}
	if got, err := resp.Body.Read(buffer); got != 0 || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("second Read() = %d, %v; want 0 and a reset", got, err)
	}
}

func TestBodyEndsAtItsLength(t *testing.T) {
	t.Parallel()
	const length = 2 * readBufferSize
	for name, c := range map[string]struct {
		sentBytes int
		wantErr   error
	}{
		"complete":  {length, nil},
		"truncated": {length - 1, io.ErrUnexpectedEOF},
	} {
		for _, version := range []string{"HTTP/1.1", "HTTP/1.0"} { // each has its own parser
			header := fmt.Sprintf("%s 200 OK\r\nConnection: keep-alive\r\nContent-Length: %d\r\n\r\n", version, length)
			_, resp, replica := receiveResponse(t, header+strings.Repeat("x", c.sentBytes))
			if c.wantErr != nil {
				_ = replica.Close()
			}
			if got, err := io.ReadAll(resp.Body); len(got) != c.sentBytes || !errors.Is(err, c.wantErr) {
				t.Errorf("%s, %s: read %d bytes and %v, want %d and %v", name, version, len(got), err, c.sentBytes, c.wantErr)
			}
			_ = resp.Body.Close()
		}
	}
}
