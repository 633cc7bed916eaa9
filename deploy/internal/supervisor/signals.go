package supervisor

import (
	"context"
	"os"
	"os/signal"
)

// UntilSignal is the life of a program in the foreground. The context ends at the first of these signals, and hurry is closed at the second,
// when everything shall end at once. Call stop at the program's end.
func UntilSignal(which ...os.Signal) (ctx context.Context, hurry <-chan struct{}, stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, which...)
	ctx, cancel := context.WithCancel(context.Background())
	second := make(chan struct{})
	go func() { // lives as long as the program: main waits for Run, which waits for ctx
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
