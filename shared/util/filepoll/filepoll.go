// Package filepoll polls files that may change while a program runs.
package filepoll

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Interval is how often Watch polls.
const Interval = 2 * time.Second

// Watch calls load every Interval until ctx is done. It passes an error to onError only if it differs from
// the previous call's, so that a broken file is logged once.
func Watch(ctx context.Context, load func() error, onError func(error)) {
	tick := notify.NewTicker(Interval)
	defer tick.Stop()
	lastErr := ""
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch err := load(); {
		case err == nil:
			lastErr = ""
		case err.Error() != lastErr:
			lastErr = err.Error()
			onError(err)
		}
	}
}
