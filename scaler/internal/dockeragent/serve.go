package dockeragent

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Serve runs the driver and its API until ctx is done. The socket in the state directory is open to all
// users, because scalers run as a different user. The token controls access.
func (d *Driver) Serve(ctx context.Context, token string) error {
	if err := os.MkdirAll(d.opts.StateDir, 0o755); err != nil {
		return fmt.Errorf("creating the socket directory: %w", err)
	}
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	var wait sync.WaitGroup
	wait.Go(func() { stop(d.Run(running)) })
	wait.Go(func() { stop(d.runs.Run(running)) })
	wait.Go(func() {
		// Serve only after the first sync, or a scaler would take the functions not yet seen as deleted.
		for _, synced := range []chan struct{}{d.initialSync, d.runs.initialSync} {
			select {
			case <-synced:
			case <-running.Done():
				return
			}
		}
		listener, err := localapi.Listen(d.opts.StateDir, 0o666)
		if err != nil {
			stop(err)
			return
		}
		d.opts.Log.Info("serving scalers", "socket", listener.Addr().String())
		server := localapi.New(localapi.Options{
			Backend: d, Runs: d.runs, Consumers: d.listConsumers, Token: token, Name: "docker", Log: d.opts.Log,
		})
		if err := server.Run(running, listener); err != nil {
			stop(err)
		}
	})
	select {
	case <-ctx.Done():
	case <-running.Done():
	}
	watchers := d.ledger.Watchers() // count them before they are disconnected
	d.mu.Lock()
	d.stopping = true
	d.mu.Unlock()
	stop(nil)
	wait.Wait()
	if err := context.Cause(running); ctx.Err() == nil {
		return err
	}
	return d.cleanUpOnExit(watchers)
}
