package supervisor

import (
	"context"
	"os"
	"os/signal"
)

// NotifyShutdown returns a context that is canceled by the first of the signals, and a channel that is closed
// by the second, for Options.SkipGrace. The caller must call stop before it exits.
func NotifyShutdown(sigs ...os.Signal) (ctx context.Context, skipGrace <-chan struct{}, stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, sigs...)
	ctx, cancel := context.WithCancel(context.Background())
	second := make(chan struct{})
	go func() { // runs until the program exits
		<-signals
		cancel()
		<-signals
		close(second)
	}()
	return ctx, second, func() {
		signal.Stop(signals)
		cancel()
	}
}
