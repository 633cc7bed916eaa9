package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// Timing of the probes of a starting container. They are frequent for fastProbePeriod, and slower afterwards.
const (
	fastProbeInterval   = 25 * time.Millisecond
	fastProbePeriod     = 3 * time.Second
	slowProbeInterval   = 250 * time.Millisecond
	defaultProbeTimeout = 2 * time.Second
	notReadyReportDelay = time.Second // most functions are ready by then; later failures are reported

	// assumeReadyAfter is the uptime after which a container found at the agent's start counts as ready
	// without a probe.
	assumeReadyAfter = 10 * time.Second
)

// readiness is the readiness state of a container since its last start.
type readiness struct {
	instance string
	ready    bool
	wasReady bool
	cancel   context.CancelFunc // stops the probe or check loop; nil if none is running
	detail   string             // why the last probe failed; set after notReadyReportDelay
}

// updateReadiness decides whether a container is ready, and starts or stops probing it. Once the engine's
// health check has passed or failed, it decides. The engine runs the first check only after a full interval,
// so until then, or without a health check, the container is ready when the agent's own probe or check
// succeeds. The caller holds d.mu.
func (d *Driver) updateReadiness(w *workload, f *containerInfo) {
	id := f.plan.ID
	r := w.readiness[id]
	if r == nil || r.instance != f.instanceID() {
		if r != nil && r.cancel != nil {
			r.cancel()
		}
		// A container that ran before the agent started counts as ready, so that calls continue while the
		// agent is replaced.
		r = &readiness{instance: f.instanceID(), wasReady: !d.synced && f.health != healthStarting && time.Since(f.plan.Started) > assumeReadyAfter}
		w.readiness[id] = r
	}
	running := f.plan.Status == plan.Running
	switch {
	case !running:
		r.ready = false
	case f.health == unhealthy:
		r.ready = false
	case f.health == healthy && (r.wasReady || !f.probeFromLabel):
		r.ready = true
	case f.health == noHealthCheck && (f.port == 0 || f.address == "") || f.probeFromLabel && f.probe.None:
		r.ready = true // there is nothing to probe
	case r.wasReady:
		r.ready = true // it was paused, or its health check has not run yet
	case r.cancel == nil && f.address != "" && f.probe != nil && (f.probeFromLabel || f.health == noHealthCheck || f.probeEarly):
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.rootCtx)
		d.work.Go(func() { d.probeUntilReady(ctx, w, r, f) })
		return
	case r.cancel == nil && f.health == healthStarting && f.probe == nil && f.probeEarly && len(f.healthCommand.argv) > 0:
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.rootCtx)
		d.work.Go(func() { d.checkUntilReady(ctx, w, r, f) })
		return
	}
	r.wasReady = r.wasReady || r.ready
	if r.cancel != nil && (r.wasReady || !running || f.health == unhealthy && f.probe == nil) {
		r.cancel()
		r.cancel = nil
	}
}

// probeUntilReady probes a starting container until it has succeeded SuccessThreshold times in a row.
func (d *Driver) probeUntilReady(ctx context.Context, w *workload, r *readiness, f *containerInfo) {
	began, successes := time.Now(), 0
	for pause := time.Duration(0); successes < max(f.probe.SuccessThreshold, 1); {
		if !f.probeEarly { // one probe per period, like a kubelet
			pause = f.probe.Period
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		probeCtx, cancel := context.WithTimeout(ctx, cmp.Or(f.probe.Timeout, defaultProbeTimeout))
		err := f.newProber().Ask(probeCtx, f.address, f.port, f.probe)
		cancel()
		if err != nil && time.Since(began) > notReadyReportDelay {
			d.reportNotReady(ctx, w, r, f, f.explainProbeError(err))
		}
		switch {
		case err == nil:
			successes++
			pause = f.probe.Period
		case time.Since(began) > fastProbePeriod:
			successes, pause = 0, slowProbeInterval
		default:
			successes, pause = 0, fastProbeInterval
		}
	}
	d.markReady(ctx, w, r, f)
}

// markReady records that a starting container is ready, unless it has restarted in the meantime.
func (d *Driver) markReady(ctx context.Context, w *workload, r *readiness, f *containerInfo) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.readiness[f.plan.ID] != r {
		return
	}
	r.ready, r.wasReady, r.detail = true, true, ""
	r.cancel()
	r.cancel = nil
	if known := w.containers[f.plan.ID]; known != nil {
		known.plan.WasReady = true
	}
	d.reconcile(w)
}

// reportNotReady publishes why a container is not ready yet, and logs the first reason.
func (d *Driver) reportNotReady(ctx context.Context, w *workload, r *readiness, f *containerInfo, text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.readiness[f.plan.ID] != r || r.detail == text {
		return
	}
	if r.detail == "" {
		d.opts.Log.Warn("function is not ready yet", "fn", w.name, "container", f.plan.Name, "reason", text)
	}
	r.detail = text
	d.publishWorkload(w)
}

// explainProbeError describes a failed probe to the user, with a fix for the common causes.
func (f *containerInfo) explainProbeError(err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Sprintf(`nothing takes connections on its port %d: if it listens on another, add to its labels: %s; `+
			`if it listens on 127.0.0.1 only, let it listen on 0.0.0.0`,
			f.port, function.PortLine(f.port))
	}
	if errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) {
		return fmt.Sprintf(`%v; if this is not an HTTP/1 server, set the label %s: '{"tcp": true}'`, err, function.AnnotationHealth)
	}
	return err.Error()
}

func (f *containerInfo) newProber() probe.Asker {
	return probe.Asker{UserAgent: "slimfaas-docker-driver", Stays: f.noRedirects}
}
