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
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// A change of the workloads starts a burst of measurements: after firstMeasurementDelay, usage is
	// measured every burstInterval for burstDuration. Otherwise it is measured every steadyInterval.
	firstMeasurementDelay = 2 * time.Second
	burstInterval         = 5 * time.Second
	burstDuration         = time.Minute
	steadyInterval        = 5 * time.Minute
	measureTimeout        = 30 * time.Second
	// maxEmptyMeasurements is how many consecutive measurements without a replica end a burst early. It is 2
	// because the CPU usage of SlimFaas' own programs is computed from the difference between two
	// measurements.
	maxEmptyMeasurements = 2
	// reportPausePerFunction, times the number of functions, is the pause after each call of reportChanges.
	// That call visits every function, so the pause bounds its CPU usage when there are thousands.
	reportPausePerFunction = 50 * time.Microsecond
)

// Options configures Run.
type Options struct {
	Workloads *workload.Set
	Loads     *demand.Loads
	Meter     orchestrator.Meter // nil if the orchestrator cannot measure usage
	Outbox    *stats.Outbox
	Log       *slog.Logger
}

// Run reports the statistics until ctx is done. It is called each time this scaler becomes the leader.
func Run(ctx context.Context, o Options) {
	workloadsChanged, measureRequested := notify.NewSignal(), notify.NewSignal()
	o.Workloads.NotifyOnChange(workloadsChanged)
	defer o.Workloads.StopNotify(workloadsChanged)
	reporter := &deltaReporter{emit: o.Outbox.Add, workloads: o.Workloads.Snapshot}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() {
		o.Outbox.Run(ctx, func(now time.Time, isFinalReport bool) {
			// If entries may have been lost on the way to the queue, send everything again.
			if o.Outbox.CheckAndClearLoss() {
				reporter.reset()
				measureRequested.Send()
			}
			reporter.reportChanges(now)
			reporter.finishReport(now, isFinalReport)
		})
	})
	if o.Meter != nil {
		tasks.Go(func() { o.measureLoop(ctx, reporter, measureRequested) })
	}
	for {
		functionCount := reporter.reportChanges(time.Now())
		measureRequested.Send()
		notify.Sleep(ctx, time.Duration(functionCount)*reportPausePerFunction)
		select {
		case <-workloadsChanged:
		case <-ctx.Done():
			return
		}
	}
}

// measureLoop measures usage frequently after a change, and rarely otherwise.
func (o Options) measureLoop(ctx context.Context, reporter *deltaReporter, measureRequested notify.Signal) {
	var burstEndsAt time.Time
	emptyMeasurements := 0
	for {
		delay := steadyInterval
		if time.Now().Before(burstEndsAt) && emptyMeasurements < maxEmptyMeasurements {
			delay = burstInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		case <-measureRequested:
			burstEndsAt, emptyMeasurements = time.Now().Add(burstDuration), 0
			if !notify.Sleep(ctx, firstMeasurementDelay) {
				return
			}
		}
		requestCtx, cancel := context.WithTimeout(ctx, measureTimeout)
		measurement, err := o.Meter.Usage(requestCtx)
		cancel()
		if err != nil {
			o.Log.Debug("cannot read replica usage from the orchestrator", "err", err)
			continue
		}
		emptyMeasurements++
		if len(measurement.PerReplica) > 0 {
			emptyMeasurements = 0
		}
		reporter.recordUsage(time.Now(), measurement, o.Loads.ByFunction())
	}
}
