package proxy_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestFunctionGetsBodyAfterAcknowledgingRequest(t *testing.T) {
	t.Parallel()
	for _, responseBytes := range []int{0, 2, 5_000, 100_000} {
		t.Run(fmt.Sprint(responseBytes, " bytes"), func(t *testing.T) { checkAcknowledgedUpload(t, responseBytes) })
	}
}

func checkAcknowledgedUpload(t *testing.T, responseBytes int) {
	const size = 100_000
	received := make(chan int64, 1)
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = fmt.Fprintf(c, "HTTP/1.1 202 Accepted\r\nContent-Length: %d\r\n\r\n%s",
			responseBytes, strings.Repeat("y", responseBytes))
		n, _ := io.CopyN(io.Discard, r, size)
		received <- n
	}))
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	_, _ = io.WriteString(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 100000\r\n\r\n")
	responseEnded := make(chan error, 1)
	go func() {
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
		}
		responseEnded <- err
	}()
	select {
	case err := <-responseEnded:
		t.Fatalf("the response ended before the upload (%v), want it afterwards, because curl and Go would stop sending", err)
	case <-time.After(100 * time.Millisecond):
	}
	_, _ = io.WriteString(c, strings.Repeat("x", size))
	if err := <-responseEnded; err != nil {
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

// The function reads too slowly to unblock a write within the stall timeout.
func TestSlowReaderGetsWholeAcknowledgedBody(t *testing.T) {
	testkit.SkipIfShort(t) // the kernel's socket buffers need real time, and the test outlasts the stall timeout
	t.Parallel()
	const size, bytesPerSecond, slowSeconds = 16 << 20, 40_000, 18
	for name, send := range map[string]func(t *testing.T, address string) error{
		"sync call": func(t *testing.T, address string) error {
			resp, err := http.Post("http://"+startProxy(t, address).addr+"/function/fib", "",
				bytes.NewReader(make([]byte, size)))
			if err != nil {
				return err
			}
			return resp.Body.Close()
		},
		"stored request": func(t *testing.T, address string) error {
			pool := upstream.New()
			defer pool.Close()
			return upstream.RoundTrip(t.Context(), pool, upstream.Peer{Address: address}, upstream.ReuseIfReliable,
				upstream.RequestHeader{Method: http.MethodPost, Target: "/", Host: "fib"},
				upstream.Body{Size: size, Bytes: make([]byte, size)}, func(*http.Response) {})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			received := make(chan int64, 1)
			address := startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
				readHeaderLines(r)
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				body := &io.LimitedReader{R: r, N: size}
				seconds := time.Tick(time.Second)
				for range slowSeconds {
					<-seconds
					_, _ = io.CopyN(io.Discard, body, bytesPerSecond)
				}
				_, _ = io.Copy(io.Discard, body)
				received <- size - body.N
			})
			if err := send(t, address); err != nil {
				t.Fatalf("sending the request: %v", err)
			}
			if got := <-received; got != size {
				t.Errorf("the function received %d bytes, want %d", got, size)
			}
		})
	}
}

func TestStoredRequestFailsIfItsTimeoutCutsAcknowledgedBody(t *testing.T) {
	testkit.SkipIfShort(t) // the kernel's socket buffers need real time
	t.Parallel()
	const size, timeout = 64 << 20, 8 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	address := startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		for notify.Sleep(t.Context(), 100*time.Millisecond) {
			_, _ = io.CopyN(io.Discard, r, 32<<10)
		}
	})
	pool := upstream.New()
	defer pool.Close()
	err := upstream.RoundTrip(ctx, pool, upstream.Peer{Address: address}, upstream.ReuseIfReliable,
		upstream.RequestHeader{Method: http.MethodPost, Target: "/", Host: "fib"},
		upstream.Body{Size: size, Bytes: make([]byte, size)}, func(*http.Response) {})
	if err == nil {
		t.Fatal("the request succeeded, want an error")
	}
	const want = "did not read the whole request body within 8s (DefaultAsync.HttpTimeout"
	if got := storedrequest.DescribeError(err, timeout, "DefaultAsync"); !strings.Contains(got, want) {
		t.Errorf("reason = %q, want it to contain %q", got, want)
	}
}
