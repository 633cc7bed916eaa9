package supervisor

import (
	"context"
	"os"
	"os/signal"
)

// NotifyShutdown returns a context that is canceled when the first signal arrives, and a channel that is
// closed when a second one does. The channel is meant for Options.ForceStopCh, so that a second Ctrl+C kills
// all processes at once. The caller must call stop before it exits.
func NotifyShutdown(sigs ...os.Signal) (ctx context.Context, forceStopCh <-chan struct{}, stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, sigs...)
	ctx, cancel := context.WithCancel(context.Background())
	secondSignal := make(chan struct{})
	go func() { // runs until the program exits
		<-signals
		cancel()
		<-signals
		close(secondSignal)
	}()
	return ctx, secondSignal, func() {
		signal.Stop(signals)
		cancel()
	}
}
