package proxy_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// acknowledgements are the ways in which a complete 2xx response can be framed, after its status line.
var acknowledgements = map[string]string{
	"empty":   "Content-Length: 0\r\n\r\n",
	"short":   "Content-Length: 2\r\n\r\nok",
	"medium":  "Content-Length: 5000\r\n\r\n" + strings.Repeat("y", 5000),
	"long":    "Content-Length: 100000\r\n\r\n" + strings.Repeat("y", 100_000),
	"chunked": "Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
	"closing": "Connection: close\r\nContent-Length: 0\r\n\r\n",
}

// startAcknowledgingFunction starts a function that responds with 202, and then reports how much of the body it got.
func startAcknowledgingFunction(t *testing.T, acknowledgement string) (address string, received <-chan int64) {
	counts := make(chan int64, 1)
	return startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		request, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		_, _ = io.WriteString(c, "HTTP/1.1 202 Accepted\r\n"+acknowledgement)
		n, _ := io.Copy(io.Discard, request.Body)
		counts <- n
	}), counts
}

func TestFunctionGetsBodyAfterAcknowledgingRequest(t *testing.T) {
	t.Parallel()
	body := strings.Repeat("x", acknowledgedBytes)
	for name, acknowledgement := range acknowledgements {
		t.Run(name+" response", func(t *testing.T) {
			t.Parallel()
			checkAcknowledgedUpload(t, acknowledgement, fmt.Sprint("Content-Length: ", len(body)), body)
			checkAcknowledgedUpload(t, acknowledgement, "Transfer-Encoding: chunked",
				fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body))
		})
	}
}

const acknowledgedBytes = 100_000

func checkAcknowledgedUpload(t *testing.T, acknowledgement, framing, body string) {
	address, received := startAcknowledgingFunction(t, acknowledgement)
	p := startProxy(t, address)
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	fmt.Fprintf(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\n%s\r\n\r\n", framing)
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
	_, _ = io.WriteString(c, body)
	if err := <-responseEnded; err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-received:
		if got != acknowledgedBytes {
			t.Errorf("with %s, the function received %d bytes, want %d", framing, got, acknowledgedBytes)
		}
	case <-time.After(testkit.Deadline):
		t.Error("the function is still reading, want it to have the whole body")
	}
	p.waitForIdle(t)
}

// readOutcome returns the status of a complete response, or "aborted".
func readOutcome(c net.Conn) string {
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return "aborted"
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return "aborted"
	}
	return strconv.Itoa(resp.StatusCode)
}

func TestCallersLimitsApplyAfterAcknowledgement(t *testing.T) {
	const parts = 100
	for name, test := range map[string]struct {
		response  string
		partBytes int
		pause     time.Duration
		want      string
		wantAfter time.Duration
	}{
		"pauses within the limit":        {"empty", 30_000, 50 * time.Second, "202", (parts - 1) * 50 * time.Second},
		"stall":                          {"empty", 1000, time.Hour, "408", time.Minute},
		"trickle":                        {"short", 1, 7 * time.Second, "408", time.Minute},
		"stall behind a long response":   {"long", 1000, time.Hour, "aborted", time.Minute},
		"trickle behind a chunked reply": {"chunked", 1, 7 * time.Second, "aborted", time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				address, received := startAcknowledgingFunction(t, acknowledgements[test.response])
				p := startProxy(t, address)
				c, err := new(socket.Dialer).DialContext(t.Context(), "tcp", p.addr)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				size, start := int64(parts*test.partBytes), time.Now()
				go func() {
					fmt.Fprintf(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n", size)
					for i := 0; i < parts && (i == 0 || notify.Sleep(t.Context(), test.pause)); i++ {
						_, _ = c.Write(make([]byte, test.partBytes))
					}
				}()
				got := readOutcome(c)
				if after := time.Since(start).Truncate(2 * time.Second); got != test.want || after != test.wantAfter {
					t.Errorf("outcome = %s after %v, want %s after %v", got, after, test.want, test.wantAfter)
				}
				if n := <-received; got == "202" && n != size {
					t.Errorf("the function received %d bytes, want %d", n, size)
				}
			})
		})
	}
}

func TestHTTP2CallerThatStallsAfterAcknowledgementGets408(t *testing.T) {
	t.Parallel()
	address, _ := startAcknowledgingFunction(t, acknowledgements["empty"])
	p := startProxy(t, address)
	p.forwarder.CallerIdleTimeout = 200 * time.Millisecond
	body, sender := io.Pipe()
	defer sender.Close()
	if got := postOn(t, dialH2C(t, p.addr), p.url+"/function/fib/", body); !strings.HasPrefix(got, "408 ") {
		t.Errorf("response = %q, want status 408", got)
	}
	p.waitForIdle(t)
}

func TestFunctionEndsAcknowledgedUploadByClosing(t *testing.T) {
	t.Parallel()
	for name, acknowledgement := range acknowledgements {
		p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.WriteString(c, "HTTP/1.1 202 Accepted\r\n"+acknowledgement)
			_ = c.Close()
		}))
		p.forwarder.CallerIdleTimeout = function.NoTimeout
		c, err := net.Dial("tcp", p.addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n")
		if got := readOutcome(c); got != "202" {
			t.Errorf("%s response: outcome for a silent caller = %s, want 202", name, got)
		}
		_ = c.Close()
		p.waitForIdle(t)
	}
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
