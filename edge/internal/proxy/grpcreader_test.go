package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

func TestGRPCReaderHasOnlyExplicitIdleTimeout(t *testing.T) {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	listen := func(t *testing.T, h http.HandlerFunc) string {
		l, err := socket.Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: h, Protocols: &protocols}
		go func() { _ = server.Serve(l) }() // until Close
		t.Cleanup(func() { _ = server.Close() })
		return l.Addr().String()
	}
	for name, c := range map[string]struct {
		responseType       string
		functionTimeout    time.Duration
		edgeIdleIsExplicit bool
		wantStatus         string // grpc-status; empty: the stream is reset
	}{
		"default":                 {"application/grpc+proto", 0, false, "0"},
		"function's timeout":      {"application/grpc", time.Minute, false, ""},
		"edge's timeout":          {"application/grpc", 0, true, ""},
		"function's longer limit": {"application/grpc", 2 * time.Hour, true, "0"},
		"function without limit":  {"application/grpc", function.NoTimeout, true, "0"},
		"not a gRPC response":     {"video/mp4", 0, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				p := startProxy(t, listen(t, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", c.responseType)
					_, _ = w.Write(make([]byte, 256<<10))
					w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
				}))
				p.applySpec(&function.Specification{CallerIdleTimeout: c.functionTimeout})
				p.forwarder.CallerIdleTimeoutIsExplicit = c.edgeIdleIsExplicit
				client := &http.Client{Transport: &http.Transport{
					DialContext: (&socket.Dialer{}).DialContext,
					Protocols:   &protocols,
					HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
				}}
				resp, err := client.Post("http://"+listen(t, p.handler.ServeHTTP)+"/function/fib/t.T/M",
					"application/grpc", strings.NewReader("request"))
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				time.Sleep(time.Hour)
				_, err = io.Copy(io.Discard, resp.Body)
				if got := resp.Trailer.Get("Grpc-Status"); got != c.wantStatus || (err == nil) != (got != "") {
					t.Errorf("got status %q, %v; want %q", got, err, c.wantStatus)
				}
			})
		})
	}
}
