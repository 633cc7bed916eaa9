// Package usage reports statistics to the queue: each function's replica count, the duration of its cold
// starts, and the CPU and memory that a replica uses.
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
	// After a change and measureDelay, usage is measured every burstInterval for burstDuration. Otherwise it
	// is measured every steadyInterval.
	measureDelay   = 2 * time.Second
	burstInterval  = 5 * time.Second
	burstDuration  = time.Minute
	steadyInterval = 5 * time.Minute
	measureTimeout = 30 * time.Second
	// maxEmptyMeasurements is how many consecutive measurements without a replica end a burst early. Two are
	// needed to compute the usage of SlimFaas' own programs.
	maxEmptyMeasurements = 2
	// delayPerFunction, times the number of functions, is the pause after each scan. It keeps scanning
	// thousands of functions cheap.
	delayPerFunction = 50 * time.Microsecond
)

// Options configures Run.
type Options struct {
	Workloads *workload.Set
	Loads     *demand.Loads
	Meter     orchestrator.Meter // nil if the orchestrator cannot measure usage
	Outbox    *stats.Outbox
	Log       *slog.Logger
}

// Run watches the functions during one term of the leading scaler, until ctx ends.
func Run(ctx context.Context, o Options) {
	changed, measure := notify.New(), notify.New()
	o.Workloads.Notify(changed)
	defer o.Workloads.StopNotify(changed)
	reporter := &deltaReporter{emit: o.Outbox.Add, view: o.Workloads.View}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() {
		o.Outbox.Run(ctx, func(now time.Time, last bool) {
			if o.Outbox.Lost() {
				reporter.reset()
				measure.Send()
			}
			reporter.reportChanges(now)
			reporter.finishReport(now, last)
		})
	})
	if o.Meter != nil {
		tasks.Go(func() { o.measureLoop(ctx, reporter, measure) })
	}
	for {
		functions := reporter.reportChanges(time.Now())
		measure.Send()
		notify.Pause(ctx, time.Duration(functions)*delayPerFunction)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// measureLoop measures usage frequently after a change, and rarely otherwise.
func (o Options) measureLoop(ctx context.Context, reporter *deltaReporter, changed notify.Signal) {
	var until time.Time
	empty := 0
	for {
		pause := steadyInterval
		if time.Now().Before(until) && empty < maxEmptyMeasurements {
			pause = burstInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-changed:
			until, empty = time.Now().Add(burstDuration), 0
			if !notify.Pause(ctx, measureDelay) {
				return
			}
		}
		requestCtx, cancel := context.WithTimeout(ctx, measureTimeout)
		used, err := o.Meter.Usage(requestCtx)
		cancel()
		if err != nil {
			o.Log.Debug("cannot read replica usage from the orchestrator", "err", err)
			continue
		}
		empty++
		if len(used.Replicas) > 0 {
			empty = 0
		}
		reporter.recordUsage(time.Now(), used, o.Loads.Functions())
	}
}
