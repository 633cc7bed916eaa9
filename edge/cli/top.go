package cli

import (
	"context"
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// reconnectDelay is the wait before reconnecting after the connection to the edge is lost.
	reconnectDelay = time.Second
	// resizePollInterval is how often the window size is checked, because Windows has no resize signal.
	resizePollInterval = 250 * time.Millisecond
)

// topCommand returns the `top` command, a live table of the functions. If the output is not a terminal, it
// prints the table once.
func (cs commandSet) topCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "top",
		SuggestFor: []string{"stats"},
		Short:      "Show live traffic and problems",
		Long: `Show the traffic and problems of all functions, updated every second. Press q or Ctrl-C to quit.
If the output is not a terminal, print one snapshot.`,
		Example: cs.examples("top"),
		Args:    ArgsBetween(0, 0, ""),
		RunE: func(c *cobra.Command, _ []string) error {
			if out, ok := asTerminal(c.OutOrStdout()); ok {
				return cs.runInteractiveTop(c, out)
			}
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				var firstUpdateUnixMs int64
				return e.followLive(ctx, func(s liveState) bool {
					if firstUpdateUnixMs == 0 {
						firstUpdateUnixMs = s.NowUnixMs
					}
					if s.NowUnixMs-firstUpdateUnixMs < time.Second.Milliseconds() {
						// Keep reading: the edge needs one second to measure request rates.
						return true
					}
					for _, line := range (topFrame{liveState: s}).render(math.MaxInt, math.MaxInt) {
						fmt.Fprintln(c.OutOrStdout(), line.text)
					}
					return false
				})
			})
		},
	}
}

// runInteractiveTop redraws the screen on every update until the user quits. It fails if the first connection
// fails; later failures are shown on the screen.
func (cs commandSet) runInteractiveTop(c *cobra.Command, out *os.File) error {
	ctx, quit := context.WithCancel(c.Context())
	frames := make(chan topFrame)
	var streamDone sync.WaitGroup
	defer streamDone.Wait()
	defer quit()
	streamDone.Go(func() { cs.streamFrames(ctx, frames) })
	frame, ok := <-frames
	if !ok || frame.connErr != nil {
		return frame.connErr
	}
	display, err := openScreen(c.InOrStdin(), out, quit)
	if err != nil {
		return fmt.Errorf("%w; use %s instead", err, cs.command("ls --watch"))
	}
	defer display.close()
	resizeTicker := time.NewTicker(resizePollInterval)
	defer resizeTicker.Stop()
	for ok {
		display.draw(frame.render)
		select {
		case frame, ok = <-frames:
		case <-resizeTicker.C:
		}
	}
	return nil
}

// streamFrames sends a frame for each update or connection failure, and closes the channel when ctx is done.
// After a failure it connects from scratch, because the connection may run through a Kubernetes port-forward,
// which ends together with the edge's pod.
func (cs commandSet) streamFrames(ctx context.Context, frames chan<- topFrame) {
	defer close(frames)
	var frame topFrame
	trySendFrame := func() bool {
		select {
		case frames <- frame:
			return true
		case <-ctx.Done():
			return false
		}
	}
	for {
		edge, err := cs.connect(ctx)
		if err == nil {
			err = edge.followLive(ctx, func(s liveState) bool {
				frame = topFrame{liveState: s, edgeURL: edge.url}
				return trySendFrame()
			})
			edge.Close()
		}
		frame.connErr = err
		if ctx.Err() != nil || !trySendFrame() || !notify.Sleep(ctx, reconnectDelay) {
			return
		}
	}
}
