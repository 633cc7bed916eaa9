package cli_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestWakeShowsProgressOnTerminal(t *testing.T) {
	t.Parallel()
	screen, terminal := testkit.OpenPTY(t, 80)
	// The function becomes ready once the progress has appeared.
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		_ = screen.SetReadDeadline(time.Now().Add(time.Minute))
		var shown bytes.Buffer
		for !bytes.Contains(shown.Bytes(), []byte("Waking fib")) {
			if _, err := io.CopyN(&shown, screen, 1); err != nil {
				t.Errorf("the terminal shows %q: %v", shown.String(), err)
				return
			}
		}
	}))
	t.Cleanup(server.Close)
	root := cli.New("slimfaas", "", func(context.Context) (*cli.Edge, error) { return cli.NewEdge(server.URL, "", nil) })
	var out bytes.Buffer
	status := cli.Main(t.Context(), root, []string{"wake", "fib", "--wait", "1m"},
		program.Terminal{Out: &out, Err: terminal})
	if status != 0 || out.String() != "fib is ready\n" {
		t.Errorf("status %d, output %q", status, out.String())
	}
}
