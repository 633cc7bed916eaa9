package cli

import (
	"context"
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// reconnectDelay is the wait before reconnecting after the connection to the edge is lost.
	reconnectDelay = time.Second
	// resizePollInterval is how often the window size is checked, because Windows has no resize signal.
	resizePollInterval = 250 * time.Millisecond
)

func (cs commandSet) topCommand() *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Show what the functions do and what is wrong, until q", GroupID: groupFunctions,
		Long: "Show what the functions do and what is wrong, until q or Ctrl-C. Without a terminal, print it once.",
		Args: ArgsBetween(0, 0, ""),
		RunE: func(c *cobra.Command, _ []string) error {
			if out, ok := asTerminal(c.OutOrStdout()); ok {
				return cs.runInteractiveTop(c, out)
			}
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				var first int64
				return e.followLive(ctx, func(s liveState) bool {
					if first == 0 {
						first = s.Now
					}
					if s.Now-first < time.Second.Milliseconds() { // rates are available after one second
						return true
					}
					for _, l := range (view{liveState: s}).render(math.MaxInt, math.MaxInt) {
						fmt.Fprintln(c.OutOrStdout(), l.text)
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
	views := make(chan view)
	var following sync.WaitGroup
	defer following.Wait()
	defer quit()
	following.Go(func() { cs.streamViews(ctx, views) })
	shown, ok := <-views
	if !ok || shown.connErr != nil {
		return shown.connErr
	}
	s, err := openScreen(c.InOrStdin(), out, quit)
	if err != nil {
		return err
	}
	defer s.close()
	resizeTicker := time.NewTicker(resizePollInterval)
	defer resizeTicker.Stop()
	for ok {
		s.draw(shown.render)
		select {
		case shown, ok = <-views:
		case <-resizeTicker.C:
		}
	}
	return nil
}

// streamViews sends a view for each update or connection failure, and closes the channel when ctx is done.
// After a failure it locates the edge again, because a Kubernetes tunnel dies with the edge that it leads to.
func (cs commandSet) streamViews(ctx context.Context, to chan<- view) {
	defer close(to)
	var v view
	send := func() bool {
		select {
		case to <- v:
			return true
		case <-ctx.Done():
			return false
		}
	}
	for {
		edge, err := cs.connect(ctx)
		if err == nil {
			err = edge.followLive(ctx, func(s liveState) bool {
				v = view{liveState: s, address: edge.url}
				return send()
			})
			edge.Close()
		}
		v.connErr = err
		if ctx.Err() != nil || !send() || !notify.Pause(ctx, reconnectDelay) {
			return
		}
	}
}
