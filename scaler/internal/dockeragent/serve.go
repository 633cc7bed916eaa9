package dockeragent

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

// Serve runs the driver, and the API through which scalers use it, until ctx is done. The API's socket in the
// state directory is open to all users, because scalers run as a different user. The token controls access.
func (d *Driver) Serve(ctx context.Context, token string) error {
	if err := os.MkdirAll(d.opts.StateDir, 0o755); err != nil {
		return fmt.Errorf("creating the socket directory: %w", err)
	}
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	var wg sync.WaitGroup
	wg.Go(func() { stop(d.Run(runCtx)) })
	wg.Go(func() { stop(d.runs.Run(runCtx)) })
	wg.Go(func() {
		// Serve only after the first listing of all containers. Otherwise a scaler would conclude that the
		// functions not yet listed had been deleted.
		for _, initialSyncDone := range []<-chan struct{}{d.initialSyncDone, d.runs.Synced()} {
			select {
			case <-initialSyncDone:
			case <-runCtx.Done():
				return
			}
		}
		listener, err := agentapi.Listen(d.opts.StateDir, 0o666)
		if err != nil {
			stop(err)
			return
		}
		d.opts.Log.Info("serving scalers", "socket", listener.Addr().String())
		server := agentapi.New(agentapi.Options{
			Backend:     d,
			Runs:        d.runs,
			Consumers:   d.listConsumers,
			EndUserStop: d.endUserStop,
			Token:       token,
			Name:        "docker",
			Log:         d.opts.Log,
		})
		if err := server.Run(runCtx, listener); err != nil {
			stop(err)
		}
	})
	select {
	case <-ctx.Done():
	case <-runCtx.Done():
	}
	connectedScalers := d.publishedState.Watchers() // count them before they are disconnected
	d.mu.Lock()
	d.shuttingDown = true
	d.mu.Unlock()
	d.runs.AwaitEngineStop()
	stop(nil)
	wg.Wait()
	if err := context.Cause(runCtx); ctx.Err() == nil {
		return err
	}
	d.saveState(time.Now().Add(-engine.ShutdownWindow))
	return d.cleaner.cleanUpOnExit(connectedScalers)
}

// NoteStopSignal tells the agent when its container's stop timeout has begun.
func (d *Driver) NoteStopSignal() { d.runs.NoteStopSignal() }

// PublishedPorts returns the TCP ports of this process's own container that are reachable at the host's
// 127.0.0.1, each in the form host:container, such as 30021:5000. Outside a container there are none.
func (d *Driver) PublishedPorts(ctx context.Context) (mappings []string, err error) {
	return d.own.publishedPorts(ctx)
}
