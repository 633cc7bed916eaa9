package readiness

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// maxUnhealthyStart is how long after its start an unhealthy container may just be slow. Without a start_period, the
// engine calls it unhealthy as soon as its retries are used up.
const maxUnhealthyStart = time.Minute

// couldNotRun reports whether a health check failed without running. Docker reports -1 for a timeout too.
func couldNotRun(result *container.HealthcheckResult) bool {
	hasTimedOut := strings.Contains(result.Output, "exceeded timeout")
	return slices.Contains([]int{-1, 126, 127}, result.ExitCode) && !hasTimedOut
}

// mayStillBeStarting reports whether a container's failing health check says nothing yet about its start.
// That ends once it has been ready, its check cannot run, its port is open, or maxUnhealthyStart has passed.
func (r *State) mayStillBeStarting(now time.Time, target *Target) bool {
	return !r.WasReady && !target.isHealthCheckBroken && !r.isPortOpen && now.Sub(target.StartedAt) < maxUnhealthyStart
}

// IsBroken reports whether the container is unhealthy, and cannot just be slow.
func (r *State) IsBroken(now time.Time, target *Target) bool {
	return target.health == unhealthy && !r.mayStillBeStarting(now, target)
}

// watchUnhealthyStart reports when an unhealthy container can no longer be just slow.
func (r *State) watchUnhealthyStart(ctx context.Context, target *Target) {
	for {
		isPortOpen := target.acceptsConnections(ctx)
		r.monitor.mu.Lock()
		r.isPortOpen = isPortOpen
		isOver := r.isClosed || !r.mayStillBeStarting(time.Now(), target)
		if isOver {
			r.listener.OnChange()
		}
		r.monitor.mu.Unlock()
		if isOver || !notify.Sleep(ctx, slowProbeInterval) {
			return
		}
	}
}

func (target *Target) acceptsConnections(ctx context.Context) bool {
	if target.Address == "" || target.Port == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, defaultProbeTimeout)
	defer cancel()
	return target.newProber().Probe(ctx, target.Address, target.Port, &function.Health{}) == nil
}
