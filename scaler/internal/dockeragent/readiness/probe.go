package readiness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// probeUntilReady probes a starting container until it has succeeded SuccessThreshold times in a row.
func (r *State) probeUntilReady(ctx context.Context, target *Target) {
	check := cmp.Or(target.Probe, target.fallbackProbe)
	startedAt, successes := time.Now(), 0
	for delay := time.Duration(0); successes < max(check.SuccessThreshold, 1); {
		if !target.probeEarly { // one probe per period, like a kubelet
			delay = check.Period
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		probeCtx, cancel := context.WithTimeout(ctx, cmp.Or(check.Timeout, defaultProbeTimeout))
		err := target.newProber().Probe(probeCtx, target.Address, target.Port, check)
		cancel()
		if err != nil && time.Since(startedAt) > notReadyReportDelay {
			r.reportNotReady(ctx, function.Condition{Cause: probe.CauseOf(err), Detail: target.explainProbeError(err)})
			r.ScanOtherPorts(ctx, target)
		}
		switch {
		case err == nil:
			successes++
			delay = check.Period
		case time.Since(startedAt) > fastProbePhaseDuration:
			successes = 0
			delay = slowProbeInterval
		default:
			successes = 0
			delay = fastProbeInterval
		}
	}
	r.markReady(ctx, target)
}

// markReady records that a starting container is ready, unless it has restarted in the meantime.
func (r *State) markReady(ctx context.Context, target *Target) {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	if ctx.Err() != nil || r.isClosed {
		return
	}
	r.IsReady = true
	r.WasReady = true
	r.condition = function.Condition{}
	r.cancelProbing()
	r.cancelProbing = nil
	r.listener.OnReady()
	rootCtx := r.rootCtx
	r.monitor.wg.Go(func() { r.ScanOtherPorts(rootCtx, target) })
}

// reportNotReady publishes why a container is not ready yet, and logs the first reason.
func (r *State) reportNotReady(ctx context.Context, condition function.Condition) {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	if ctx.Err() != nil || r.isClosed || r.condition == condition {
		return
	}
	if r.condition.Cause == "" {
		r.listener.OnFirstFailure(condition.Detail)
	}
	r.condition = condition
	r.listener.OnChange()
}

func unhealthyCondition(detail string) function.Condition {
	return function.Condition{Cause: function.CauseUnhealthy, Detail: detail}
}

// explainProbeError describes a failed probe to the user, with a fix for the common causes.
func (target *Target) explainProbeError(err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		portAdvice := "add the label " + function.PortAnnotationExample(target.Port)
		switch {
		case !target.IsPortGuessed:
			portAdvice = "correct the label " + function.AnnotationPort
		case len(target.ExposedPorts) > 1: // the warning about that choice has a better example
			portAdvice = "add the label " + function.AnnotationPort
		}
		return fmt.Sprintf("nothing accepts connections on port %d yet: if the application listens on another port, "+
			"%s; if it listens only on 127.0.0.1, make it listen on 0.0.0.0; "+
			`if it is a worker without a port, add the label %s: '{"none": true}'`,
			target.Port, portAdvice, function.AnnotationHealth)
	}
	if errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) {
		return fmt.Sprintf(`%v; if this is not an HTTP/1 server, set the label %s: '{"tcp": true}'`,
			err, function.AnnotationHealth) + probe.H2CAdvice
	}
	return err.Error()
}
