package app_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// withWorkers runs an edge with these settings for workers, and with this EDGE_WEBSOCKET_ADDRESS.
func withWorkers(t *testing.T, address string, environ ...string) {
	t.Helper()
	o := options(t)
	o.Listen.WebSocket = address
	environ = append(environ, "EDGE_WORKERS_OPEN=true", "EDGE_PEER_ADDRESS=none")
	if _, err := settings.Load("EDGE_", &o.Workers, environ); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	a, err := app.New(ctx, o, slog.New(slog.DiscardHandler))
	if err == nil {
		err = a.Listen(ctx)
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-ended
		a.Close()
	})
}

// dialIn opens a WebSocket, which stays open until the test ends. The status is 0 where nothing listens.
func dialIn(t *testing.T, address string) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
		"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return 0
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	return answer.StatusCode
}

func TestTheOriginalsSettingMovesOrClosesThePortForWorkers(t *testing.T) {
	t.Parallel()
	free := testkit.FreeAddresses(t, 3)
	_, port, _ := net.SplitHostPort(free[1])
	withWorkers(t, free[0], "SlimFaas__WebSocketPort="+port)
	withWorkers(t, free[2], "SlimFaas__WebSocketPort=0")
	for i, want := range []int{0, http.StatusSwitchingProtocols, 0} {
		if got := dialIn(t, free[i]); got != want {
			t.Errorf("address %d answers %d, want %d", i, got, want)
		}
	}
}

func TestAWorkerBeyondTheLimitIsRefusedBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	address := testkit.FreeAddresses(t, 1)[0]
	withWorkers(t, address, "EDGE_MAX_WORKERS=1")
	for i, want := range []int{http.StatusSwitchingProtocols, http.StatusServiceUnavailable} {
		if got := dialIn(t, address); got != want {
			t.Errorf("worker %d gets %d, want %d", i, got, want)
		}
	}
}
