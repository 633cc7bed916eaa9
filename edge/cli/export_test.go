package cli

import (
	"context"
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// StartServer serves handler until the test ends, and returns its URL. It also works in a simulated test.
func StartServer(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	l, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String()
}

// ConnectTo returns the function with which commands connect to address. It also works in a simulated test.
func ConnectTo(address string) func(context.Context) (*Edge, error) {
	return func(context.Context) (*Edge, error) {
		e, err := NewEdge(address, "", nil)
		if err == nil {
			e.client.Transport.(*http.Transport).DialContext = new(socket.Dialer).DialContext
		}
		return e, err
	}
}
