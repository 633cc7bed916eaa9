package wake

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/probe"
)

const (
	probeInterval       = 25 * time.Millisecond // between probes of a starting replica
	maxConcurrentProbes = 2                     // per replica
	probeTimeout        = time.Second
	// shortConnectTimeout is the connect timeout of a probe that starts while another is still open on the
	// same replica. A network may drop the first packet to an address it has no route to yet. The kernel
	// retransmits only after a second, whereas a new connection sends a packet at once. The first probe gets
	// the full probeTimeout, for networks where connecting is slow.
	shortConnectTimeout = 50 * time.Millisecond
)

// startProbes starts a probe on each replica that needs one and has fewer than maxConcurrentProbes open. It reports
// whether any replica still needs probing.
func (wq *waitQueue) startProbes(ctx context.Context, probeGoroutines *sync.WaitGroup) bool {
	anyNeedsProbe := false
	for _, r := range wq.function.Replicas() {
		if !r.NeedsProbe() {
			continue
		}
		anyNeedsProbe = true
		if wq.probeBackoff.isBackingOff(r, time.Now()) {
			continue
		}
		openProbes := r.BeginProbe(maxConcurrentProbes)
		// BeginProbe returns 0 if the replica is at the limit, and otherwise counts the new probe too.
		if openProbes == 0 {
			continue
		}
		chosenProber := wq.waker.shortTimeoutProber
		if openProbes == 1 {
			chosenProber = wq.waker.longTimeoutProber
		}
		chosenProber.H2C = wq.function.Spec().H2C
		probeGoroutines.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			err := chosenProber.probeReplica(ctx, r)
			wq.probeBackoff.record(r, time.Now(), err)
			r.EndProbe(wq.function, err == nil)
		})
	}
	return anyNeedsProbe
}

// probeBackoff slows down the probing of replicas that respond to an HTTP probe with "not found". The zero
// value is ready to use.
type probeBackoff struct {
	mu        sync.Mutex               // guards byReplica
	byReplica map[string]backoffWindow // by Replica.IncarnationKey, so a restarted replica has no backoff
}

// backoffWindow records since when a replica has lacked the probe's path, and until when it is not probed.
type backoffWindow struct{ notFoundSince, nextProbeAt time.Time }

// record extends the replica's backoff if err shows that the probe's path is missing.
func (b *probeBackoff) record(r *replica.Replica, now time.Time, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !probe.IsNotFound(err) {
		return
	}
	window := b.byReplica[r.IncarnationKey()]
	if window.notFoundSince.IsZero() {
		window.notFoundSince = now
	}
	window.nextProbeAt = now.Add(probe.NotFoundRetryDelay(now.Sub(window.notFoundSince), probeInterval))
	if b.byReplica == nil {
		b.byReplica = map[string]backoffWindow{}
	}
	b.byReplica[r.IncarnationKey()] = window
}

// isBackingOff reports whether it is too early to probe the replica again.
func (b *probeBackoff) isBackingOff(r *replica.Replica, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return now.Before(b.byReplica[r.IncarnationKey()].nextProbeAt)
}

// reset discards the backoffs of an earlier cold start.
func (b *probeBackoff) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.byReplica)
}

// prober runs probes, each on a new connection.
type prober struct{ probe.Prober }

// errForbiddenAddress is returned for a link-local, multicast or unspecified address, which no replica can
// have.
var errForbiddenAddress = errors.New("address not allowed for a replica")

// probeReplica runs the replica's startup probe, if still needed, and then its readiness probe. It returns
// nil if the replica is ready.
func (p prober) probeReplica(ctx context.Context, r *replica.Replica) error {
	if addr, err := netip.ParseAddr(r.Host); err == nil &&
		(addr.IsLinkLocalUnicast() || addr.IsMulticast() || addr.IsUnspecified()) {
		return errForbiddenAddress // package upstream rejects the same addresses for calls
	}
	if !r.PassedStartupProbe() {
		if err := p.Probe(ctx, r.Host, r.Port, probe.FromWire(r.StartupProbe)); err != nil {
			return err
		}
		r.MarkStartupProbePassed()
	}
	return p.Probe(ctx, r.Host, r.Port, probe.FromWire(r.Probe))
}

func newProber(
	dial func(ctx context.Context, network, address string) (net.Conn, error), connectTimeout time.Duration,
) prober {
	return prober{probe.Prober{UserAgent: "slimfaas-edge-probe", Dial: dial, Connect: connectTimeout}}
}
