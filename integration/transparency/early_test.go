package transparency

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testEarlyResponses covers a function that responds before the request body has arrived, as it might for an
// expired session. The next request on the same connection must be unaffected. The full size
// raises the number of rounds to 1,000.
func testEarlyResponses(t *testing.T, st *clientStack) {
	rounds := 100
	if isFullSize {
		rounds = 1000
	}
	for _, bodySize := range []int{10, 100_000, 1 << 20} {
		for name, check := range map[string]func(t *testing.T, address, pathPrefix string, bodySize, rounds int){
			"without another proxy": checkEarlyResponsesOnOneConnection, "through a Go proxy": checkEarlyResponsesBehindProxy,
		} {
			t.Run(fmt.Sprintf("%d bytes %s", bodySize, name), func(t *testing.T) {
				check(t, st.apps["app"].address, "", bodySize, rounds)
				check(t, st.edgeAddress, "/function/app", bodySize, rounds)
			})
		}
	}
}

// checkEarlyResponsesOnOneConnection reuses its connection until the server announces a close. In every other
// round it sends the body only after the response. With a small body the server must never close the
// connection.
func checkEarlyResponsesOnOneConnection(t *testing.T, address, pathPrefix string, bodySize, rounds int) {
	t.Helper()
	body := bytes.Repeat([]byte("x"), bodySize)
	var conn net.Conn
	var reader *bufio.Reader
	closeConn := func() {
		if conn != nil {
			_ = conn.Close()
		}
		conn = nil
	}
	defer closeConn()
	readResponse := func() (status int, serverCloses bool, err error) {
		res, err := http.ReadResponse(reader, nil)
		if err != nil {
			return 0, true, err
		}
		defer res.Body.Close()
		_, err = io.Copy(io.Discard, res.Body)
		return res.StatusCode, res.Close, err
	}
	serverCloseCount := 0
	for i := range rounds {
		if conn == nil {
			var err error
			conn, err = net.DialTimeout("tcp", address, testkit.Deadline)
			if err != nil {
				t.Fatal(err)
			}
			reader = bufio.NewReader(conn)
		}
		_ = conn.SetDeadline(time.Now().Add(testkit.Timeout(10 * time.Second)))
		_, _ = fmt.Fprintf(conn, "POST %s/early/401 HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", pathPrefix, bodySize)
		bodyAfterResponse := i%2 == 0
		if !bodyAfterResponse {
			clientPause(time.Millisecond) // the body arrives shortly after the header
			_, _ = conn.Write(body)
		}
		status, serverCloses, err := readResponse()
		if status != http.StatusUnauthorized || err != nil {
			t.Errorf("%s%s: early response %d: %d, %v", address, pathPrefix, i, status, err)
			return
		}
		if serverCloses {
			serverCloseCount++
			closeConn()
			continue
		}
		if bodyAfterResponse {
			_, _ = conn.Write(body)
		}
		_, _ = fmt.Fprintf(conn, "GET %s/there HTTP/1.1\r\nHost: x\r\n\r\n", pathPrefix)
		if status, _, err := readResponse(); status != http.StatusOK || err != nil {
			t.Errorf("%s%s: request after early response %d: %d, %v", address, pathPrefix, i, status, err)
			return
		}
	}
	if bodySize <= 256<<10 && serverCloseCount > 0 {
		t.Errorf("%s%s: %d of %d connections were closed for a body of %d bytes",
			address, pathPrefix, serverCloseCount, rounds, bodySize)
	}
}

// delayedReader pauses before its first read, so that a body arrives shortly after its header.
type delayedReader struct {
	io.Reader
	once sync.Once
}

func (r *delayedReader) Read(p []byte) (int, error) {
	r.once.Do(func() { clientPause(time.Millisecond) })
	return r.Reader.Read(p)
}

// checkEarlyResponsesBehindProxy sends the requests through a Go reverse proxy. Like Traefik and Caddy, it
// reuses connections across clients, so a broken connection would fail another client's request.
func checkEarlyResponsesBehindProxy(t *testing.T, address, pathPrefix string, bodySize, rounds int) {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	defer transport.CloseIdleConnections()
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.WriteHeader(http.StatusBadGateway)
			_, _ = io.WriteString(w, err.Error())
		},
	}
	call := func(path string, body io.Reader, bodySize int) string {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, body)
		r.ContentLength = int64(bodySize)
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, r)
		return fmt.Sprint(w.Code, " ", w.Body)
	}
	var failedEarlyResponses, failedOtherRequests atomic.Int64
	var lastFailure atomic.Value
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for range rounds / 8 {
				if got := call(pathPrefix+"/early/401", &delayedReader{Reader: strings.NewReader(strings.Repeat("x", bodySize))},
					bodySize); got != "401 early" {
					failedEarlyResponses.Add(1)
					lastFailure.Store(got)
				}
				if got := call(pathPrefix+"/count", strings.NewReader("x"), 1); got != "200 1" {
					failedOtherRequests.Add(1)
					lastFailure.Store(got)
				}
			}
		})
	}
	callers.Wait()
	if failedEarlyResponses.Load()+failedOtherRequests.Load() > 0 {
		t.Errorf("%s%s: of %d calls each, %d early answers and %d calls of others were lost: %v",
			address, pathPrefix, rounds, failedEarlyResponses.Load(), failedOtherRequests.Load(), lastFailure.Load())
	}
}

// testIdleConnectionStaysOpen checks that the edge does not close an idle connection before a load balancer
// does. Load balancers keep theirs for a minute (AWS) or longer.
func testIdleConnectionStaysOpen(t *testing.T, st *clientStack) {
	if !isFullSize {
		t.Skip("it takes more than a minute: SLIMFAAS_FULL=1")
	}
	conn, err := net.Dial("tcp", st.edgeAddress)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	reader := bufio.NewReader(conn)
	for i := range 2 {
		_, _ = io.WriteString(conn, "GET /function/app/there HTTP/1.1\r\nHost: x\r\n\r\n")
		resp, err := http.ReadResponse(reader, nil)
		if err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if i == 0 {
			clientPause(75 * time.Second) // an idle load balancer
		}
	}
}
