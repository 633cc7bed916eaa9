package cli_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// `ls --watch` prints the list again only when it has changed, and exits with status 0 on Ctrl-C.
func TestListWatchPrintsOnlyChanges(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var requests atomic.Int32
		address := cli.StartServer(t, func(w http.ResponseWriter, _ *http.Request) {
			state := "Asleep"
			if requests.Add(1) > 2 {
				state = "Ready"
			}
			fmt.Fprintf(w, `{"Functions":[{"Name":"fib","State":%q}]}`, state)
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		outputReader, outputWriter := io.Pipe()
		status := make(chan int, 1)
		go func() {
			root := cli.New("slimfaas", "", cli.ConnectTo(address))
			status <- cli.Main(ctx, root, []string{"ls", "-w"}, program.Terminal{Out: outputWriter, Err: outputWriter})
			_ = outputWriter.Close()
		}()
		var states []string
		for lines := bufio.NewScanner(outputReader); lines.Scan(); {
			if fields := strings.Fields(lines.Text()); len(fields) > 1 && fields[0] == "fib" {
				states = append(states, fields[1])
				if len(states) == 2 {
					stop()
				}
			}
		}
		if got := strings.Join(states, " "); got != "Asleep Ready" || <-status != 0 {
			t.Errorf("printed states %q, want \"Asleep Ready\" and exit status 0", got)
		}
	})
}
