package components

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
		t.Fatalf("listenIPv6Loopback(%q) = %v, %v, want a forwarder", address, forwarder, err)
	}
	if _, err := listenIPv6Loopback(address); err == nil || !strings.Contains(err.Error(), "another program") {
		t.Errorf("listenIPv6Loopback() on a taken port: error = %v, want it to mention another program", err)
	}
	// An edge that is not bound to an IPv4 loopback address needs no forwarder, so both results are nil.
	for _, edgeAddress := range []string{":30021", "0.0.0.0:30021", "[::]:30021", "[::1]:30021", "192.0.2.1:30021"} {
		if other, err := listenIPv6Loopback(edgeAddress); other != nil || err != nil {
			t.Errorf("listenIPv6Loopback(%q) = %v, %v, want nil, nil", edgeAddress, other, err)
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
			t.Fatalf("POST %s through the forwarder failed: %v", path, err)
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || string(body) != want {
			t.Errorf("POST %s: body = %.20q (%d bytes), %v, want %.20q (%d bytes)",
				path, body, len(body), err, want, len(want))
		}
		if (res.StatusCode == 413) != (path == "/refused") {
			t.Errorf("POST %s: status = %d, want 413 for /refused and only for it", path, res.StatusCode)
		}
	}
	cancel()
	client.CloseIdleConnections()
	running.Wait()
}
