package readiness

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// guessedPortTimeout is how long dependents wait for a port that is probably a wrong guess.
	guessedPortTimeout = 30 * time.Second
	// maxScannedPorts limits the connections to a container that exposes whole ranges.
	maxScannedPorts = 32
)

// ScanOtherPorts records which exposed ports, other than a guessed one, accept connections. It connects to each open
// port only once for each start. The caller does not hold the Monitor's lock.
func (r *State) ScanOtherPorts(ctx context.Context, target *Target) {
	if !target.IsPortGuessed {
		return
	}
	r.monitor.mu.Lock()
	open := slices.Clone(r.OtherOpenPorts)
	r.monitor.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, defaultProbeTimeout)
	defer cancel()
	for _, port := range target.ExposedPorts[:min(len(target.ExposedPorts), maxScannedPorts)] {
		isUnknown := port != target.Port && !slices.Contains(open, port)
		if isUnknown && target.newProber().Probe(ctx, target.Address, port, &function.Health{}) == nil {
			open = append(open, port)
		}
	}
	slices.Sort(open)
	hasCheck := target.health != noHealthCheck || target.isProbeFromLabel
	isOverdue := !hasCheck && time.Since(target.StartedAt) >= guessedPortTimeout
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	if len(open) > len(r.OtherOpenPorts) || isOverdue != r.IsPortOverdue {
		r.OtherOpenPorts = open
		r.IsPortOverdue = isOverdue
		r.listener.OnPortsScanned(open)
	}
}
