package cli_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
)

// lockThroughClosingTunnel runs `lock` through a tunnel that closes after one response, which has the given status.
// It returns the number of requests that came through later tunnels.
func lockThroughClosingTunnel(t *testing.T, status int) (laterRequests int32, err error) {
	t.Helper()
	first := httptest.NewUnstartedServer(nil)
	first.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first.Listener.Close()
		w.Header().Set("Connection", "close")
		grantLock(w, r)
		w.WriteHeader(status)
	})
	first.Start()
	defer first.Close()
	var requests atomic.Int32
	later := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		grantLock(w, r)
	}))
	defer later.Close()
	address := first.URL
	connect := func(context.Context) (*cli.Edge, error) {
		edge, err := cli.NewEdge(address, "", func() {})
		address = later.URL
		return edge, err
	}
	streams := program.Terminal{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}
	err = cli.Run(t.Context(), cli.New("slimfaas", "", connect), strings.Fields("lock name --wait 10s -- true"), streams)
	return requests.Load(), err
}

func TestLockHolderReopensTunnel(t *testing.T) {
	requests, err := lockThroughClosingTunnel(t, http.StatusOK)
	if err != nil {
		t.Errorf("lock = %v, want nil", err)
	}
	if requests != 1 {
		t.Errorf("requests through a new tunnel = %d, want 1, which releases the lock", requests)
	}
}

func TestLockWaiterFailsWhenTunnelCloses(t *testing.T) {
	_, err := lockThroughClosingTunnel(t, http.StatusPreconditionFailed)
	if want := "port-forward exited"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("lock = %v, want an error with %q", err, want)
	}
}
