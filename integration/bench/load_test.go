//go:build bench

package bench

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// payloadSize is the body size of every call, in bytes.
const payloadSize = 1024

// randomBytes is the source of all payloads. It is random so that they cannot be compressed.
var randomBytes = func() []byte {
	b := make([]byte, 1<<20)
	_, _ = rand.Read(b)
	return b
}()

// payloadFor returns the body of the n-th call. The result is shared and must not be modified.
func payloadFor(n int) []byte {
	at := n * 7919 % (len(randomBytes) - payloadSize)
	return randomBytes[at : at+payloadSize]
}

// callFunc makes one call and waits for the response. n increases with each call of the same caller.
type callFunc func(ctx context.Context, n int) error

// generateLoad runs closed-loop callers for warm and then for length. newCaller returns each caller's call
// and cleanup functions. Calls that start during the warm-up or finish after the interval are not counted.
func generateLoad(
	t testing.TB, callers int, warm, length time.Duration, newCaller func(i int) (callFunc, func()),
) sample {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	took := make([][]time.Duration, callers)
	var failed atomic.Int64
	var firstErr atomic.Pointer[error]
	var all, prepared sync.WaitGroup
	start := make(chan struct{})
	var from, to time.Time
	for i := range callers {
		prepared.Add(1)
		all.Go(func() {
			call, done := newCaller(i)
			defer done()
			prepared.Done()
			<-start
			for n := i * 100_003; ; n++ {
				began := time.Now()
				if !began.Before(to) {
					return
				}
				err := call(ctx, n)
				ended := time.Now()
				switch {
				case began.Before(from) || ended.After(to):
				case err != nil:
					failed.Add(1)
					firstErr.CompareAndSwap(nil, &err)
				default:
					took[i] = append(took[i], ended.Sub(began))
				}
			}
		})
	}
	prepared.Wait()
	from = time.Now().Add(warm)
	to = from.Add(length)
	close(start)
	all.Wait()
	latencies := slices.Concat(took...)
	if err := firstErr.Load(); err != nil {
		t.Logf("%d calls failed, the first: %v", failed.Load(), *err)
	}
	return sample{
		calls: len(latencies), failed: int(failed.Load()), rate: float64(len(latencies)) / length.Seconds(),
		p50: testkit.Percentile(latencies, 50), p99: testkit.Percentile(latencies, 99),
	}
}

// rawHTTPConn is a minimal HTTP/1.1 client connection. It avoids net/http because the load generator shares
// the CPUs with the servers that it measures.
type rawHTTPConn struct {
	conn net.Conn
	in   *bufio.Reader
	out  []byte
	addr string // host:port
	// extraHeaders is added to subsequent requests. Each line ends with CRLF.
	extraHeaders string
}

func dial(t testing.TB, addr string) *rawHTTPConn {
	t.Helper()
	var conn net.Conn
	err := testkit.Poll(t.Context(), 2*time.Second, 20*time.Millisecond, func() (err error) {
		conn, err = (&net.Dialer{Timeout: 2 * time.Second}).DialContext(t.Context(), "tcp", addr)
		return err
	})
	if err != nil {
		t.Errorf("dialing %s: %v", addr, err)
		return &rawHTTPConn{addr: addr}
	}
	return &rawHTTPConn{conn: conn, in: bufio.NewReaderSize(conn, 4096), addr: addr}
}

func (c *rawHTTPConn) close() {
	if c.conn != nil {
		_ = c.conn.Close()
	}
}

// postAsync posts body and returns an error unless the status is 202.
func (c *rawHTTPConn) postAsync(path string, body []byte) error {
	return c.roundTrip("POST", path, body, 202)
}

// roundTrip sends a request, discards the response body and returns an error unless the status is want.
func (c *rawHTTPConn) roundTrip(method, path string, body []byte, want int) error {
	if c.conn == nil {
		return fmt.Errorf("not connected to %s", c.addr)
	}
	c.out = append(c.out[:0], method...)
	c.out = append(append(c.out, ' '), path...)
	c.out = append(append(c.out, " HTTP/1.1\r\nHost: "...), c.addr...)
	c.out = append(append(c.out, "\r\n"...), c.extraHeaders...)
	if body != nil {
		c.out = append(c.out, "Content-Type: application/octet-stream\r\nContent-Length: "...)
		c.out = strconv.AppendInt(c.out, int64(len(body)), 10)
		c.out = append(c.out, "\r\n"...)
	}
	c.out = append(c.out, "\r\n"...)
	c.out = append(c.out, body...)
	if _, err := c.conn.Write(c.out); err != nil {
		return err
	}
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return err
	}
	if len(line) < 12 {
		return fmt.Errorf("status line %q", line)
	}
	status, err := strconv.Atoi(string(line[9:12]))
	if err != nil {
		return fmt.Errorf("status line %q", line)
	}
	length := 0
	for {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		if len(line) <= 2 {
			break
		}
		if name := len("content-length:"); len(line) > name && bytes.EqualFold(line[:name], []byte("content-length:")) {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(line[name:]))); err != nil {
				return err
			}
		}
	}
	if _, err := c.in.Discard(length); err != nil {
		return err
	}
	if status != want {
		return fmt.Errorf("unexpected status %d", status)
	}
	return nil
}
