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
	// againAfter is the pause before an edge that was lost is looked for again.
	againAfter = time.Second
	// measureEvery is how often the window is measured. Windows has no signal for a new size.
	measureEvery = 250 * time.Millisecond
)

func (a asker) top() *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Show what the functions do and what is wrong, until q", GroupID: functions,
		Long: "Show what the functions do and what is wrong, until q or Ctrl-C. Without a terminal, print it once.",
		Args: Words(0, 0, ""),
		RunE: func(c *cobra.Command, _ []string) error {
			if out, is := terminal(c.OutOrStdout()); is {
				return a.stayOpen(c, out)
			}
			return a.with(c, func(ctx context.Context, e *Edge) error {
				var first int64
				return e.followLive(ctx, func(s scene) bool {
					if first == 0 {
						first = s.Now
					}
					if s.Now-first < time.Second.Milliseconds() { // the edge counts calls a second from now on
						return true
					}
					for _, l := range (view{scene: s}).lines(math.MaxInt, math.MaxInt) {
						fmt.Fprintln(c.OutOrStdout(), l.text)
					}
					return false
				})
			})
		},
	}
}

// stayOpen draws one view after another, until the person ends it. Only the first edge must be there.
func (a asker) stayOpen(c *cobra.Command, out *os.File) error {
	ctx, quit := context.WithCancel(c.Context())
	views := make(chan view)
	var following sync.WaitGroup
	defer following.Wait()
	defer quit()
	following.Go(func() { a.views(ctx, views) })
	shown, ok := <-views
	if !ok || shown.lost != nil {
		return shown.lost
	}
	s, err := openScreen(c.InOrStdin(), out, quit)
	if err != nil {
		return err
	}
	defer s.close()
	measure := time.NewTicker(measureEvery)
	defer measure.Stop()
	for ok {
		s.draw(shown.lines)
		select {
		case shown, ok = <-views:
		case <-measure.C:
		}
	}
	return nil
}

// views sends what there is to see, and closes the channel when ctx ends. It finds a lost edge anew, because a tunnel
// into Kubernetes ends with its edge.
func (a asker) views(ctx context.Context, to chan<- view) {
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
		edge, err := a.connect(ctx)
		if err == nil {
			err = edge.followLive(ctx, func(s scene) bool {
				v = view{scene: s, address: edge.url}
				return send()
			})
			edge.Close()
		}
		v.lost = err
		if ctx.Err() != nil || !send() || !notify.Pause(ctx, againAfter) {
			return
		}
	}
}
