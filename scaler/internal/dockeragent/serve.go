package dockeragent

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Serve runs the driver and its API until ctx ends. The socket is made in the state directory, open to every user: who may ask is the
// token's to say, for scalers run as another user than this program.
func (d *Driver) Serve(ctx context.Context, token string) error {
	if err := os.MkdirAll(d.o.StateDir, 0o755); err != nil {
		return fmt.Errorf("making the folder of the socket: %w", err)
	}
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	var wait sync.WaitGroup
	wait.Go(func() { stop(d.Run(running)) })
	wait.Go(func() { stop(d.runs.Run(running)) })
	wait.Go(func() {
		for _, first := range []chan struct{}{d.first, d.runs.first} { // a scaler that saw half of the functions would believe that the others are gone
			select {
			case <-first:
			case <-running.Done():
				return
			}
		}
		listener, err := localapi.Listen(d.o.StateDir, 0o666)
		if err != nil {
			stop(err)
			return
		}
		d.o.Log.Info("serving scalers", "socket", listener.Addr().String())
		server := localapi.New(localapi.Options{
			Backend: d, Runs: d.runs, Consumers: d.consumers, Token: token, Name: "docker", Log: d.o.Log,
		})
		if err := server.Run(running, listener); err != nil {
			stop(err)
		}
	})
	select {
	case <-ctx.Done():
	case <-running.Done():
	}
	watchers := d.ledger.Watchers() // before they are cut
	d.mu.Lock()
	d.stopping = true
	d.mu.Unlock()
	stop(nil)
	wait.Wait()
	if err := context.Cause(running); ctx.Err() == nil {
		return err
	}
	return d.leave(watchers)
}
