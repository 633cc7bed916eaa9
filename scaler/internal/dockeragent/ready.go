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
func (d *Driver) updateReadiness(w *workload, info *containerInfo) {
	id := info.plan.ID
	r := w.readiness[id]
	if r == nil || r.instance != info.instanceID() {
		if r != nil && r.cancel != nil {
			r.cancel()
		}
		// A container that ran before the agent started counts as ready, so that calls continue while the
		// agent is replaced.
		r = &readiness{
			instance: info.instanceID(),
			wasReady: !d.synced && info.health != healthStarting && time.Since(info.plan.Started) > assumeReadyAfter,
		}
		w.readiness[id] = r
	}
	running := info.plan.Status == plan.Running
	switch {
	case !running:
		r.ready = false
	case info.health == unhealthy:
		r.ready = false
	case info.health == healthy && (r.wasReady || !info.probeFromLabel):
		r.ready = true
	case info.health == noHealthCheck && (info.port == 0 || info.address == "") || info.probeFromLabel && info.probe.None:
		r.ready = true // there is nothing to probe
	case r.wasReady:
		r.ready = true // it was paused, or its health check has not run yet
	case r.cancel == nil && info.address != "" && info.probe != nil &&
		(info.probeFromLabel || info.health == noHealthCheck || info.probeEarly):
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.rootCtx)
		d.work.Go(func() { d.probeUntilReady(ctx, w, r, info) })
		return
	case r.cancel == nil && info.health == healthStarting && info.probe == nil && info.probeEarly &&
		len(info.healthCommand.argv) > 0:
		var ctx context.Context
		ctx, r.cancel = context.WithCancel(d.rootCtx)
		d.work.Go(func() { d.checkUntilReady(ctx, w, r, info) })
		return
	}
	r.wasReady = r.wasReady || r.ready
	if r.cancel != nil && (r.wasReady || !running || info.health == unhealthy && info.probe == nil) {
		r.cancel()
		r.cancel = nil
	}
}

// probeUntilReady probes a starting container until it has succeeded SuccessThreshold times in a row.
func (d *Driver) probeUntilReady(ctx context.Context, w *workload, r *readiness, info *containerInfo) {
	began, successes := time.Now(), 0
	for pause := time.Duration(0); successes < max(info.probe.SuccessThreshold, 1); {
		if !info.probeEarly { // one probe per period, like a kubelet
			pause = info.probe.Period
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		probeCtx, cancel := context.WithTimeout(ctx, cmp.Or(info.probe.Timeout, defaultProbeTimeout))
		err := info.newProber().Probe(probeCtx, info.address, info.port, info.probe)
		cancel()
		if err != nil && time.Since(began) > notReadyReportDelay {
			d.reportNotReady(ctx, w, r, info, info.explainProbeError(err))
		}
		switch {
		case err == nil:
			successes++
			pause = info.probe.Period
		case time.Since(began) > fastProbePeriod:
			successes, pause = 0, slowProbeInterval
		default:
			successes, pause = 0, fastProbeInterval
		}
	}
	d.markReady(ctx, w, r, info)
}

// markReady records that a starting container is ready, unless it has restarted in the meantime.
func (d *Driver) markReady(ctx context.Context, w *workload, r *readiness, info *containerInfo) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.readiness[info.plan.ID] != r {
		return
	}
	r.ready, r.wasReady, r.detail = true, true, ""
	r.cancel()
	r.cancel = nil
	if known := w.containers[info.plan.ID]; known != nil {
		known.plan.WasReady = true
	}
	d.reconcile(w)
}

// reportNotReady publishes why a container is not ready yet, and logs the first reason.
func (d *Driver) reportNotReady(ctx context.Context, w *workload, r *readiness, info *containerInfo, text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil || w.readiness[info.plan.ID] != r || r.detail == text {
		return
	}
	if r.detail == "" {
		d.opts.Log.Warn("function is not ready yet", "fn", w.name, "container", info.plan.Name, "reason", text)
	}
	r.detail = text
	d.publishWorkload(w)
}

// explainProbeError describes a failed probe to the user, with a fix for the common causes.
func (info *containerInfo) explainProbeError(err error) string {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Sprintf(`nothing takes connections on its port %d: if it listens on another, add to its labels: %s; `+
			`if it listens on 127.0.0.1 only, let it listen on 0.0.0.0`,
			info.port, function.PortLine(info.port))
	}
	if errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) {
		return fmt.Sprintf(`%v; if this is not an HTTP/1 server, set the label %s: '{"tcp": true}'`,
			err, function.AnnotationHealth)
	}
	return err.Error()
}

func (info *containerInfo) newProber() probe.Prober {
	return probe.Prober{UserAgent: "slimfaas-docker-driver", Stays: info.noRedirects}
}
