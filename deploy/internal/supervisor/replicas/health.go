package replicas

import (
	"context"
	"errors"
	"net/http"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// A starting replica is probed every earlyStartupProbeInterval for the first earlyStartupDuration, and every
// lateStartupProbeInterval after that. recoveryProbeInterval applies to a replica that was ready before.
//
// failureThreshold is the number of consecutive failures that make a ready replica unready. One slow response
// on a busy laptop is not an outage, but a refused connection makes a replica unready at once.
const (
	earlyStartupProbeInterval = 25 * time.Millisecond
	lateStartupProbeInterval  = 100 * time.Millisecond
	earlyStartupDuration      = 2 * time.Second
	recoveryProbeInterval     = 250 * time.Millisecond
	failureThreshold          = 3
)

// healthState derives the readiness of one process from its probe results. Callers pass in the current time.
type healthState struct {
	// check is the health check in use. With an empty Path, it only connects to the port.
	check                   function.Health
	usesDefaultPath         bool      // the manifest has no health check, so /health is tried
	defaultPathWorkedBefore bool      // /health responded at an earlier start of the function
	pathFirstRejectedAt     time.Time // when the path was first rejected, as with a 404; zero if never
	skipFastStartupProbes   bool      // probe once per period, like a kubelet (SlimFaas/ProbeEarly is false)
	notReadySince           time.Time // when the process started or became unready
	ready                   bool
	wasEverReady            bool
	consecutiveSuccesses    int
	consecutiveFailures     int

	lastCommandAt time.Time // start of the last run of health.command

	// These are used only while usesDefaultPath is set.
	lastHTTPProbeAt time.Time                // start of the last HTTP probe that has had a result
	protocolByPort  map[int]protocolEvidence // whether each probed port speaks HTTP/1
	errorPageSince  time.Time                // since when every path returns 500; zero if that is not so
	isPathUnproven  bool                     // the process became ready despite a 500, and may have no such path
	isSlow          bool                     // a response took longer than check.Timeout
	wasSlowBefore   bool                     // isSlow of the function's last start
}

// defaultPathProbeInterval is the interval between requests for the default path, /health, once the function
// is ready. It is long, because an application with one handler for all paths does real work for each
// request.
const defaultPathProbeInterval = 30 * time.Second

// nextCheck returns the check to run now. Between two requests for the default path, only the port is
// checked.
func (h *healthState) nextCheck(now time.Time) function.Health {
	if h.usesDefaultPath && h.ready && h.consecutiveFailures == 0 &&
		now.Sub(h.lastHTTPProbeAt) < defaultPathProbeInterval {
		return tcpCheck(h.check)
	}
	return h.check
}

// recordResult records a probe result and reports whether readiness changed.
func (h *healthState) recordResult(now time.Time, err error) (readinessChanged bool) {
	if err == nil {
		h.consecutiveSuccesses = h.consecutiveSuccesses + 1
		h.consecutiveFailures = 0
		if h.ready || h.consecutiveSuccesses < h.check.SuccessThreshold {
			return false
		}
		h.ready = true
		h.wasEverReady = true
		return true
	}
	h.consecutiveSuccesses = 0
	h.consecutiveFailures++
	if h.ready && (h.consecutiveFailures >= failureThreshold || errors.Is(err, syscall.ECONNREFUSED)) {
		h.ready = false
		h.notReadySince = now
		return true
	}
	return false
}

// tcpFallbackDelay is how long /health may return 4xx before the check falls back to TCP, if the path worked
// at an earlier start. Some servers listen before their routes are registered.
const tcpFallbackDelay = 2 * time.Second

// tryFallBackToTCP switches to a TCP check if the default path does not exist, and reports whether it did. Many
// applications, such as Flask's first example, have no /health.
func (h *healthState) tryFallBackToTCP(now time.Time, err error) bool {
	if (h.wasEverReady && !h.isPathUnproven) || !h.usesDefaultPath || !isPathRejected(err) {
		return false
	}
	if h.pathFirstRejectedAt.IsZero() {
		h.pathFirstRejectedAt = now
	}
	if h.defaultPathWorkedBefore && !h.wasEverReady && now.Sub(h.pathFirstRejectedAt) < tcpFallbackDelay {
		return false
	}
	h.check, h.usesDefaultPath = tcpCheck(h.check), false
	return true
}

// isPathRejected reports whether a probe failed because the path is missing or forbidden. An overloaded or
// unhealthy server responds with another status.
func isPathRejected(err error) bool {
	var status *probe.StatusError
	if !errors.As(err, &status) {
		return false
	}
	switch status.Code {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return false
	}
	return status.Code/100 == 4
}

// tcpCheck returns a copy of check that keeps its timing but only connects to the port.
func tcpCheck(check function.Health) function.Health {
	check.Path = ""
	return check
}

// isTimedOut reports whether the process has been unready for longer than its startup timeout, and must be
// replaced.
func (h *healthState) isTimedOut(now time.Time) bool {
	return !h.ready && now.Sub(h.notReadySince) > h.check.StartupTimeout
}

// problemReportDelay is how long a start may take before problems are reported. Most functions respond by
// then.
const problemReportDelay = time.Second

// describeProblem explains to the user why a slow start is not finishing. It returns "" if there is no error,
// or if it is too early to report one.
func (h *healthState) describeProblem(now time.Time, err error) string {
	switch {
	case err == nil || h.wasEverReady || now.Sub(h.notReadySince) < problemReportDelay:
		return ""
	case probe.IsNotFound(err):
		return err.Error() + ": set health.path to a path that returns 200"
	case errors.Is(err, context.DeadlineExceeded) && now.Sub(h.notReadySince) < h.check.StartupTimeout/2:
		return err.Error() + "; it may still be starting" // a development server compiles before its first response
	case h.check.Path != "" &&
		(errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) || errors.Is(err, context.DeadlineExceeded)):
		return err.Error() + "; if this is not an HTTP/1 server, set health: {tcp: true}" + probe.H2CAdvice
	}
	return err.Error()
}

// listenPollInterval returns the pause before the process's sockets are checked again. It is a fiftieth of
// the startup time so far, so that polling neither delays a fast start noticeably nor burdens a slow one. It
// is capped at 10 ms for the first 10 s, and at 0.1% of the startup time after that.
func (h *healthState) listenPollInterval(now time.Time) time.Duration {
	const minInterval, initialMaxInterval = time.Millisecond, 10 * time.Millisecond
	if h.skipFastStartupProbes {
		return h.check.Period
	}
	startupTime := now.Sub(h.notReadySince)
	return max(minInterval, min(startupTime/50, max(initialMaxInterval, startupTime/1000)))
}

// probeInterval returns the pause before the next probe.
func (h *healthState) probeInterval(now time.Time) time.Duration {
	switch {
	case h.consecutiveSuccesses > 0, h.skipFastStartupProbes:
		return h.check.Period
	case h.wasEverReady:
		return min(h.check.Period, recoveryProbeInterval)
	case !h.errorPageSince.IsZero(): // each probe adds a stack trace to the log
		return probe.NotFoundRetryDelay(now.Sub(h.errorPageSince), lateStartupProbeInterval)
	case !h.pathFirstRejectedAt.IsZero():
		return probe.NotFoundRetryDelay(now.Sub(h.pathFirstRejectedAt), earlyStartupProbeInterval)
	case now.Sub(h.notReadySince) < earlyStartupDuration:
		return earlyStartupProbeInterval
	}
	return lateStartupProbeInterval
}

// prober returns the sender of the replica's health probes.
func (m *monitor) prober() probe.Prober {
	return probe.Prober{UserAgent: "slimfaas-local", H2C: m.workload.fn.Spec.H2C}
}
