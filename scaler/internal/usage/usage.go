// Package usage tells the queue's statistics how many replicas each function has, how long its wakes take, and what a
// replica uses.
package usage

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/stats"
)

const (
	// After a change replicas are measured each measureEvery, for measureFor. Then they are measured seldom.
	measureAfter  = 2 * time.Second
	measureEvery  = 5 * time.Second
	measureFor    = time.Minute
	measureSeldom = 5 * time.Minute
	measureWithin = 30 * time.Second
	// emptyEnough measurements in a row without any replica end the frequent ones. Two tell what our own programs use.
	emptyEnough = 2
	// restEach is the pause after a look, for each function. Looks at thousands of functions thus stay cheap.
	restEach = 50 * time.Microsecond
)

// Options of Run.
type Options struct {
	Workloads *workload.Set
	Loads     *demand.Loads
	Meter     orchestrator.Meter // nil: nobody knows what replicas use
	Outbox    *stats.Outbox
	Log       *slog.Logger
}

// Run watches the functions during one term of the leading scaler, until ctx ends.
func Run(ctx context.Context, o Options) {
	changed, measure := notify.New(), notify.New()
	o.Workloads.Notify(changed)
	defer o.Workloads.Forget(changed)
	b := &books{add: o.Outbox.Add, view: o.Workloads.View}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() {
		o.Outbox.Run(ctx, func(now time.Time, last bool) {
			if o.Outbox.Lost() {
				b.forget()
				measure.Send()
			}
			b.look(now)
			b.close(now, last)
		})
	})
	if o.Meter != nil {
		parts.Go(func() { o.measure(ctx, b, measure) })
	}
	for {
		functions := b.look(time.Now())
		measure.Send()
		notify.Pause(ctx, time.Duration(functions)*restEach)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// measure often after a change, and seldom otherwise.
func (o Options) measure(ctx context.Context, b *books, changed notify.Signal) {
	var until time.Time
	empty := 0
	for {
		pause := measureSeldom
		if time.Now().Before(until) && empty < emptyEnough {
			pause = measureEvery
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-changed:
			until, empty = time.Now().Add(measureFor), 0
			if !notify.Pause(ctx, measureAfter) {
				return
			}
		}
		asking, cancel := context.WithTimeout(ctx, measureWithin)
		used, err := o.Meter.Usage(asking)
		cancel()
		if err != nil {
			o.Log.Debug("the orchestrator did not say what replicas use", "err", err)
			continue
		}
		empty++
		if len(used.Replicas) > 0 {
			empty = 0
		}
		b.measured(time.Now(), used, o.Loads.Functions())
	}
}
