package eventloop_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// forEachRetiringPath runs test on each way to serve HTTP/1.
func forEachRetiringPath(t *testing.T, maxAge time.Duration, replicaAddr string, test func(*testing.T, *testEdge)) {
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		t.Run(path, func(t *testing.T) {
			test(t, startEdge(t, edgetest.Config{
				FastPath: path != "net/http",
				ConfigureServer: func(o *httpserver.Options) {
					o.Retirement = &httpserver.Retirement{
						MaxAge:  maxAge,
						Exempts: func(r *http.Request) bool { return header.HasConnectionLogin(r.Header) },
					}
					if path == "fast path" {
						o.Parking = nil
					}
				},
			}, replicaAddr))
		})
	}
}

// isRetiredByResponse reads a response, and reports whether it announces the end of the connection, which must follow.
func (client *clientConn) isRetiredByResponse(method string) bool {
	client.t.Helper()
	resp, err := http.ReadResponse(client.reader, &http.Request{Method: method})
	if err != nil {
		client.t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); err != nil {
		client.t.Fatalf("reading the body of the response to %s: %v", method, err)
	}
	if resp.StatusCode != http.StatusOK {
		client.t.Fatalf("status of the response to %s = %d, want 200", method, resp.StatusCode)
	}
	if resp.Close {
		if _, err := client.reader.ReadByte(); !errors.Is(err, io.EOF) {
			client.t.Fatalf("after Connection: close: %v", err)
		}
	}
	return resp.Close
}

func (client *clientConn) isRetiredBy(method string) bool {
	client.t.Helper()
	client.send(method + rawGET("/x")[len(http.MethodGet):])
	return client.isRetiredByResponse(method)
}

func TestStoppingEdgeRetiresConnections(t *testing.T) {
	t.Parallel()
	arrived := make(chan chan struct{})
	replica := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/x" {
			release := make(chan struct{})
			arrived <- release
			<-release
		}
		switch r.URL.Path {
		case "/chunked":
			_ = http.NewResponseController(w).Flush()
		case "/handed-off":
			w.Header().Set("Trailer", "X-Late")
		}
		fmt.Fprint(w, "ok")
	}))
	defer replica.Close()
	for _, path := range []string{"/length", "/chunked", "/handed-off"} {
		forEachRetiringPath(t, 0, replica.Listener.Addr().String(), func(t *testing.T, e *testEdge) {
			idle := e.dial(t, externalCaller)
			busy := e.dial(t, externalCaller)
			if idle.isRetiredBy(http.MethodGet) || busy.isRetiredBy(http.MethodGet) {
				t.Fatal("a connection is retired by default")
			}
			busy.send(rawGET(path))
			release := <-arrived
			e.Server.RetireConns()
			close(release)
			if !busy.isRetiredByResponse(http.MethodGet) {
				t.Errorf("%s: a request in progress keeps its connection", path)
			}
			if !idle.isRetiredBy(http.MethodGet) || !e.dial(t, externalCaller).isRetiredBy(http.MethodGet) {
				t.Error("a later request keeps its connection")
			}
		})
	}
}

func TestConnectionKeepsItsAgeBetweenPaths(t *testing.T) {
	t.Parallel()
	const maxAge = 100 * time.Millisecond
	forEachRetiringPath(t, maxAge, new(loginServers).start(t, 1)[0], func(t *testing.T, e *testEdge) {
		for _, methods := range [][]string{{"GET"}, {"HEAD", "GET", "GET", "GET"}} {
			start := time.Now()
			client := e.dial(t, externalCaller)
			sent := 0
			testkit.Eventually(t, testkit.Deadline, "the connection is retired", func() bool {
				sent++
				return client.isRetiredBy(methods[sent%len(methods)])
			})
			if age := time.Since(start); age < maxAge/2 {
				t.Errorf("%v: retired after %v", methods, age)
			}
		}
	})
}

func TestLoginSurvivesRetirementAndReturnToFastPath(t *testing.T) {
	t.Parallel()
	forEachRetiringPath(t, time.Nanosecond, new(loginServers).start(t, 1)[0], func(t *testing.T, e *testEdge) {
		e.Server.RetireConns()
		for _, scheme := range []string{"Authorization: NTLM ", "Authorization: Negotiate "} {
			alice := e.dial(t, externalCaller)
			alice.expectUser("", "/", scheme+"hello")
			alice.expectUser("alice", "/", scheme+"alice")
			alice.expectUser("alice", "/", "TE: trailers") // served by net/http
			for range 4 {
				alice.expectUser("alice", "/")
			}
			e.dial(t, externalCaller).expectUser("", "/")
		}
	})
}

func TestConnectionReturnsToEventLoopAfterHEAD(t *testing.T) {
	t.Parallel()
	e := startDefaultEdge(t, true, new(loginServers).start(t, 1)...)
	client := e.dial(t, externalCaller)
	client.isRetiredBy(http.MethodHead)
	e.moveToEventLoop(client, rawGET("/x"))
}
