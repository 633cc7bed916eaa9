package eventloop_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// A proxy sends local and outside requests on one connection, whose caller the edge remembers.
func TestLocalProxyLendsNoPermissions(t *testing.T) {
	t.Parallel()
	for engine, config := range map[string]edgetest.Config{
		"net/http":   {},
		"fast path":  {FastPath: true, ConfigureServer: func(o *httpserver.Options) { o.Parking = nil }},
		"event loop": {FastPath: true},
	} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			e := startEdge(t, config, startRecordingReplica(t).address)
			client := e.dial(t, internalCaller)
			private := rawGET("/private")
			for header, want := range map[string]int{
				"X-Forwarded-For: 127.0.0.1":   http.StatusOK,
				"X-Real-IP: ::1":               http.StatusOK,
				"X-Forwarded-Proto: https":     http.StatusOK,
				"X-Forwarded-For: 203.0.113.7": http.StatusNotFound,
				"X-Forwarded-For: unknown":     http.StatusNotFound,
				"X-Real-IP: 203.0.113.7":       http.StatusNotFound,
				"x-real-ip: 203.0.113.7":       http.StatusNotFound,
				"Forwarded: for=127.0.0.1":     http.StatusNotFound,
			} {
				if engine == "event loop" {
					e.moveToEventLoop(client, private)
				}
				if got := client.roundTrip(private).status; got != http.StatusOK {
					t.Errorf("status without a header = %d, want 200", got)
				}
				forwarded := strings.TrimSuffix(private, "\r\n") + header + "\r\n\r\n"
				if got := client.roundTrip(forwarded).status; got != want {
					t.Errorf("status with %s = %d, want %d", header, got, want)
				}
			}
		})
	}
}
