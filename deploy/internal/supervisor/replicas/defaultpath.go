package replicas

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// The default path, /health, is only a guess. This file keeps it from hiding a server that is slow, or that responds
// to every request with its error page.

const (
	// madeUpPath is a path that no application serves.
	madeUpPath = "/slimfaas-no-such-path"
	// errorPageDelay is how long a starting server must return 500 for every path before callers get to see that. Some
	// servers do so until they have initialized.
	errorPageDelay = 10 * time.Second
)

var (
	errEveryPathFails = errors.New("as does every other path")
	errStillWaiting   = fmt.Errorf("GET %s got no response: %w", function.DefaultHealthPath, context.DeadlineExceeded)
)

// requestDefaultPath requests the path of check. If both that and madeUpPath return 500, the error wraps
// errEveryPathFails.
func requestDefaultPath(ctx context.Context, p probe.Prober, host string, port int, check function.Health) error {
	p.BodyTimeout = check.Timeout
	err := p.Probe(ctx, host, port, &check)
	check.Path = madeUpPath
	if isInternalServerError(err) && isInternalServerError(p.Probe(ctx, host, port, &check)) {
		return fmt.Errorf("%w, %w", err, errEveryPathFails)
	}
	return err
}

func isInternalServerError(err error) bool {
	var status *probe.StatusError
	return errors.As(err, &status) && status.Code == http.StatusInternalServerError
}

// pendingProbe keeps a request open from one probe to the next, so that the monitor can wait for a slow response and
// still look at other ports. The zero value has no open request. It is not safe for concurrent use.
type pendingProbe struct {
	results  chan error // nil while no request is open
	cancels  []context.CancelFunc
	requests sync.WaitGroup

	firstSentAt time.Time
	resendAt    time.Time
}

// await returns the first result of request, or errStillWaiting once ctx is done.
//
// A server can lose a request, as when it listens before it has a handler, so another one is added after resendDelay.
// The delay then grows quickly, because a single-threaded server has to work through all of them.
func (p *pendingProbe) await(
	ctx context.Context, resendDelay time.Duration, request func(context.Context) error,
) error {
	const backoffFactor = 3
	now := time.Now()
	if p.results == nil {
		p.results = make(chan error, 1)
		p.firstSentAt = now
		p.resendAt = now
	}
	if len(p.results) == 0 && !now.Before(p.resendAt) {
		p.resendAt = now.Add(max(resendDelay, backoffFactor*now.Sub(p.firstSentAt)))
		requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		p.cancels = append(p.cancels, cancel)
		p.requests.Go(func() {
			select {
			case p.results <- request(requestCtx):
			default:
			}
		})
	}
	select {
	case err := <-p.results:
		p.cancel()
		return err
	case <-ctx.Done():
		return errStillWaiting
	}
}

// cancel closes the open requests.
func (p *pendingProbe) cancel() {
	for _, cancel := range p.cancels {
		cancel()
	}
	p.requests.Wait()
	p.cancels = nil
	p.results = nil
}

// newDefaultPathProbe returns a function that requests the default path, or continues to wait for its response.
func (m *monitor) newDefaultPathProbe(host string, port int) func(context.Context) error {
	if m.pendingProbes == nil {
		m.pendingProbes = map[int]*pendingProbe{}
	}
	if m.pendingProbes[port] == nil {
		m.pendingProbes[port] = &pendingProbe{}
	}
	pending := m.pendingProbes[port]
	prober, check := m.prober(), m.health.check
	resendDelay := check.Timeout
	if m.health.ready {
		resendDelay = defaultPathProbeInterval
	}
	return func(ctx context.Context) error {
		return pending.await(ctx, resendDelay, func(ctx context.Context) error {
			return requestDefaultPath(ctx, prober, host, port, check)
		})
	}
}

// cancelPendingProbes must not be called while a probe runs.
func (m *monitor) cancelPendingProbes() {
	for _, pending := range m.pendingProbes {
		pending.cancel()
	}
	clear(m.pendingProbes)
}

// ignoreInconclusive returns nil for a failure of the default path that must not keep callers from the server, and
// err otherwise.
func (h *healthState) ignoreInconclusive(now time.Time, err error) error {
	switch {
	case errors.Is(err, errStillWaiting):
		hangs := now.Sub(h.lastHTTPProbeAt) >= defaultPathProbeInterval+h.check.StartupTimeout
		if h.ready && h.consecutiveFailures == 0 && !hangs {
			return nil
		}
	case errors.Is(err, errEveryPathFails):
		if h.errorPageSince.IsZero() {
			h.errorPageSince = now
		}
		if h.wasEverReady {
			return nil
		}
		if now.Sub(h.errorPageSince) >= errorPageDelay {
			h.isPathUnproven = true
			return nil
		}
	default:
		h.errorPageSince = time.Time{}
	}
	return err
}

// wouldBeFloodedByEdges reports whether the edges must leave the default path alone. They probe often and give up
// early, which would bury a slow server in requests, and an error in repetitions.
func (h *healthState) wouldBeFloodedByEdges() bool {
	return h.usesDefaultPath && (h.isSlow || h.wasSlowBefore || !h.errorPageSince.IsZero())
}
