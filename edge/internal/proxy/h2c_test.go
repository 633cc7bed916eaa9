package proxy_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// startH2CProxy starts a testProxy whose function declares HttpTransport.Protocol: H2c.
func startH2CProxy(t *testing.T, addresses ...string) *testProxy {
	t.Helper()
	p := startProxy(t, addresses...)
	p.record.Version.Seq++
	p.replicaSet.Apply(p.record, &function.Specification{NumberParallelRequestPerPod: 10, H2C: true})
	return p
}

func TestH2CForwardsRequestsAndResponses(t *testing.T) {
	t.Parallel()
	p := startH2CProxy(t, unusedAddress(t), startHTTP2Function(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if r.URL.Path == "/cached" {
			w.Header().Set("Content-Length", "7")
			w.WriteHeader(http.StatusNotModified)
			return
		}
		w.Header().Set("Trailer", "X-Sum")
		fmt.Fprintf(w, "%s %s %q %d %q %v", r.Method, r.RequestURI, r.Header["User-Agent"], len(body), r.Trailer, err)
		w.Header().Set("X-Sum", "42")
	}))
	const fields = " HTTP/1.1\r\nHost: edge\r\n"
	large := strings.Repeat("x", 3<<20)
	for name, c := range map[string]struct{ request, want string }{
		"target":        {"GET /function/fib/a%2Fb?x=%zz&" + fields + "\r\n", `GET /a%2Fb?x=%zz& [] 0 map[] <nil>`},
		"empty segment": {"GET /function/fib//a?" + fields + "User-Agent: u\r\n\r\n", `GET //a? ["u"] 0 map[] <nil>`},
		"small body":    {"PUT /function/fib/" + fields + "Content-Length: 2\r\n\r\nhi", `PUT / [] 2 map[] <nil>`},
		"large body": {
			"POST /function/fib/" + fields + "Content-Length: 3145728\r\n\r\n" + large, `POST / [] 3145728 map[] <nil>`,
		},
		"trailers": {
			"POST /function/fib/" + fields + "Transfer-Encoding: chunked\r\nTrailer: X-T\r\n\r\n2\r\nhi\r\n0\r\nX-T: 1\r\n\r\n",
			`POST / [] 2 map["X-T":["1"]] <nil>`,
		},
		"HEAD":         {"HEAD /function/fib/" + fields + "\r\n", ""},
		"not modified": {"GET /function/fib/cached" + fields + "\r\n", ""},
	} {
		method, _, _ := strings.Cut(c.request, " ")
		resp, body := p.sendRaw(t, method, c.request)
		if body != c.want || resp.StatusCode >= 400 {
			t.Errorf("%s: got %d %q, want %q", name, resp.StatusCode, body, c.want)
		}
		if got := resp.Trailer.Get("X-Sum"); c.want != "" && got != "42" {
			t.Errorf("%s: response trailer = %q, want 42", name, got)
		}
	}
	p.waitForIdle(t)
}

func TestH2CStreamsBothWaysAndCancels(t *testing.T) {
	t.Parallel()
	ended := make(chan struct{})
	p := startH2CProxy(t, startHTTP2Function(t, func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		w.WriteHeader(http.StatusEarlyHints)
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			fmt.Fprintln(w, "got", lines.Text())
			_ = http.NewResponseController(w).Flush()
		}
	}))
	var informational []int
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
			informational = append(informational, status)
			return nil
		},
	})
	body, bodyWriter := quietBody(t)
	go fmt.Fprintln(bodyWriter, "one")
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, p.url+"/function/fib/", body)
	resp, err := newH2CClient(t).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(informational, []int{http.StatusEarlyHints}) {
		t.Errorf("informational responses = %v, want 103", informational)
	}
	lines := bufio.NewReader(resp.Body)
	first, _ := lines.ReadString('\n')
	fmt.Fprintln(bodyWriter, "two")
	second, _ := lines.ReadString('\n')
	if got, want := first+second, "got one\ngot two\n"; got != want {
		t.Errorf("response = %q, want %q", got, want)
	}
	_ = resp.Body.Close()
	<-ended
	p.waitForIdle(t)
}

func TestH2CReusesConnectionsWithoutALogin(t *testing.T) {
	t.Parallel()
	p := startH2CProxy(t, startHTTP2Function(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.RemoteAddr)
	}))
	call := func(fields string) string {
		_, peer := p.sendRaw(t, http.MethodGet, "GET /function/fib/ HTTP/1.1\r\nHost: edge\r\n"+fields+"\r\n")
		p.waitForIdle(t)
		return peer
	}
	first, withLogin, last := call(""), call("Authorization: Negotiate abc\r\n"), call("")
	if withLogin != first || last == withLogin {
		t.Errorf("connections = %q, %q with a login, and %q; want only the first two alike", first, withLogin, last)
	}
}

func TestH2CUnreadUploadGetsItsResponse(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusAccepted, http.StatusForbidden} {
		p := startH2CProxy(t, startHTTP2Function(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		resp, err := newH2CClient(t).Post(p.url+"/function/fib/", "", bytes.NewReader(make([]byte, 8<<20)))
		if err != nil || resp.StatusCode != status {
			t.Fatalf("got %v, %v, want the status %d", resp, err, status)
		}
		_ = resp.Body.Close()
		p.waitForIdle(t)
	}
}

func TestH2CTimesOut(t *testing.T) {
	t.Parallel()
	p := startH2CProxy(t, startHTTP2Function(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	p.callTimeout = 50 * time.Millisecond
	for _, rest := range []string{"\r\n", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"} {
		resp, body := p.sendRaw(t, http.MethodPost, "POST /function/fib/ HTTP/1.1\r\nHost: edge\r\n"+rest)
		if resp.StatusCode != http.StatusGatewayTimeout {
			t.Errorf("got %d %s, want 504", resp.StatusCode, body)
		}
	}
}

func TestH2CRepeatsOnlyWhatTheReplicaHasNotProcessed(t *testing.T) {
	t.Parallel()
	const (
		settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		// These are for stream 1.
		refused       = "\x00\x00\x04\x03\x00\x00\x00\x00\x01\x00\x00\x00\x07"
		internalError = "\x00\x00\x04\x03\x00\x00\x00\x00\x01\x00\x00\x00\x02"
		statusOK      = "\x00\x00\x01\x01\x05\x00\x00\x00\x01\x88"
	)
	for firstFrame, want := range map[string]int{refused: http.StatusOK, internalError: http.StatusBadGateway} {
		var isRepeated atomic.Bool
		p := startH2CProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			_, _ = io.WriteString(c, settings)
			_, _ = r.Discard(len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
			const typeHeaders = 1
			for frame := make([]byte, 9); frame[3] != typeHeaders; {
				if _, err := io.ReadFull(r, frame); err != nil {
					return
				}
				_, _ = r.Discard(int(frame[1])<<8 | int(frame[2]))
			}
			if isRepeated.Swap(true) {
				_, _ = io.WriteString(c, statusOK)
			} else {
				_, _ = io.WriteString(c, firstFrame)
			}
			_, _ = io.Copy(io.Discard, r)
		}))
		resp, body := p.sendRaw(t, http.MethodPost, "POST /function/fib/ HTTP/1.1\r\nHost: edge\r\n\r\n")
		if resp.StatusCode != want {
			t.Errorf("after the frame %q: got %d %s, want %d", firstFrame, resp.StatusCode, body, want)
		}
	}
}

func TestWrongProtocolNamesTheSetting(t *testing.T) {
	t.Parallel()
	http1Server := startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
		_, _ = io.Copy(io.Discard, r)
	})
	for want, p := range map[string]*testProxy{
		"set HttpTransport.Protocol":    startProxy(t, startHTTP2Function(t, http.NotFound)),
		"Remove HttpTransport.Protocol": startH2CProxy(t, http1Server),
	} {
		resp, body := p.sendRaw(t, http.MethodPost, "POST /function/fib/ HTTP/1.1\r\nHost: edge\r\n\r\n")
		if resp.StatusCode != http.StatusBadGateway || !strings.Contains(body, want) {
			t.Errorf("got %d %s, want 502 with %q", resp.StatusCode, body, want)
		}
	}
}

func TestH2CLeavesUpgradesOnHTTP1(t *testing.T) {
	t.Parallel()
	p := startH2CProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Proto, " ", r.Header.Get("Upgrade"))
	}))
	_, got := p.sendRaw(t, http.MethodGet,
		"GET /function/fib/ HTTP/1.1\r\nHost: edge\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	if want := "HTTP/1.1 websocket"; got != want {
		t.Errorf("the function saw %q, want %q", got, want)
	}
}

func TestH2CLearnsFromLostPost(t *testing.T) {
	t.Parallel()
	type connKey struct{}
	type connState struct {
		net.Conn
		requests int
	}
	// The server closes each connection just as its second request arrives, as after an idle timeout.
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		conn := r.Context().Value(connKey{}).(*connState)
		if conn.requests++; conn.requests > 1 {
			_ = conn.Close()
		}
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, &connState{Conn: c})
	}
	server.Start()
	t.Cleanup(server.Close)
	p := startH2CProxy(t, server.Listener.Addr().String())
	request := "POST /function/fib/ HTTP/1.1\r\nHost: edge\r\nContent-Length: 50000\r\n\r\n" + strings.Repeat("x", 50000)
	var statuses []int
	for range 6 {
		resp, _ := p.sendRaw(t, http.MethodPost, request)
		statuses = append(statuses, resp.StatusCode)
		p.waitForIdle(t)
	}
	if want := []int{200, 502, 200, 200, 200, 200}; !slices.Equal(statuses, want) {
		t.Errorf("statuses = %v, want %v", statuses, want)
	}
}
