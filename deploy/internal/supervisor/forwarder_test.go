package supervisor

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// TestIPv6LoopbackIsForwardedToEdge checks that connections to [::1] reach an edge (the reverse proxy, here a
// stub) that listens on the same port of 127.0.0.1.
func TestIPv6LoopbackIsForwardedToEdge(t *testing.T) {
	if l, err := net.Listen("tcp6", "[::1]:0"); err != nil {
		t.Skip("this machine has no IPv6: ", err)
	} else {
		_ = l.Close()
	}
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/refused" { // respond and close without reading the body
			w.Header().Set("Connection", "close")
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		clientHost, _, _ := net.SplitHostPort(r.RemoteAddr)
		_, _ = io.WriteString(w, clientHost+" ")
		_, _ = io.Copy(w, r.Body)
	}))
	defer edge.Close()
	address := edge.Listener.Addr().String()
	forwarder, err := listenIPv6Loopback(address)
	if err != nil || forwarder == nil {
		t.Fatal(forwarder, err)
	}
	if _, err := listenIPv6Loopback(address); err == nil || !strings.Contains(err.Error(), "another program") {
		t.Errorf("a port that is taken: %v", err)
	}
	// An edge that is not bound to a loopback or wildcard IPv4 address needs no forwarder, so both results
	// are nil.
	for _, edgeAddress := range []string{":30021", "[::]:30021", "[::1]:30021", "192.0.2.1:30021"} {
		if other, err := listenIPv6Loopback(edgeAddress); other != nil || err != nil {
			t.Errorf("beside an edge on %s: %v, %v", edgeAddress, other, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { forwarder.run(ctx, slog.New(slog.DiscardHandler)) })

	_, port, _ := net.SplitHostPort(address)
	client := &http.Client{Transport: &http.Transport{}}
	largeBody := strings.Repeat("x", 3<<20)
	for path, want := range map[string]string{"/": "127.0.0.1 " + largeBody, "/refused": ""} {
		res, err := client.Post("http://[::1]:"+port+path, "text/plain", strings.NewReader(largeBody))
		if err != nil {
			t.Fatal(path, err)
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || string(body) != want || (res.StatusCode == 413) != (path == "/refused") {
			t.Errorf("%s: %d with %d bytes, %v", path, res.StatusCode, len(body), err)
		}
	}
	cancel()
	client.CloseIdleConnections()
	running.Wait()
}
