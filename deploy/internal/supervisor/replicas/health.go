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

// Probe intervals while a replica is not ready, and the number of consecutive failures that make a ready
// replica unready. One slow response on a busy laptop is not an outage, but a refused connection counts at
// once.
const (
	fastProbeInterval     = 25 * time.Millisecond
	startupProbeInterval  = 100 * time.Millisecond
	fastProbeWindow       = 2 * time.Second
	recoveryProbeInterval = 250 * time.Millisecond
	failureThreshold      = 3
)

// healthState derives the readiness of one process from its probe results. It has no clock; callers pass the
// time.
type healthState struct {
	conf           function.Health
	guessed        bool      // conf is a guess, because the manifest has no health check
	confirmed      bool      // the guessed path worked at an earlier start
	firstRejection time.Time // when the path was first rejected, as with a 404; zero if never
	periodicOnly   bool      // SlimFaas/ProbeEarly is false: probe once per period from the start, like a kubelet
	since          time.Time // when the process started or became unready
	ready          bool
	wasReady       bool // it has been ready at least once
	successes      int  // consecutive
	failures       int  // consecutive

	// Used only while the path is guessed.
	probedAt  time.Time             // start of the last HTTP probe
	protocols map[int]protocolGuess // by port
}

// guessedPeriod is the interval between requests for a guessed path once the function is ready. An application
// with one handler for all paths does real work for each of them.
const guessedPeriod = 30 * time.Second

// dueCheck returns the check to run now. Between two requests for a guessed path, only the port is checked.
func (h *healthState) dueCheck(now time.Time) function.Health {
	if h.guessed && h.ready && h.failures == 0 && now.Sub(h.probedAt) < guessedPeriod {
		return tcpCheck(h.conf)
	}
	return h.conf
}

// recordResult records a probe result and reports whether readiness changed.
func (h *healthState) recordResult(now time.Time, err error) (changed bool) {
	if err == nil {
		h.successes, h.failures = h.successes+1, 0
		if h.ready || h.successes < h.conf.SuccessThreshold {
			return false
		}
		h.ready, h.wasReady = true, true
		return true
	}
	h.successes = 0
	h.failures++
	if h.ready && (h.failures >= failureThreshold || errors.Is(err, syscall.ECONNREFUSED)) {
		h.ready, h.since = false, now
		return true
	}
	return false
}

// missingPathTimeout is how long a path that worked at an earlier start may be rejected. Some servers listen
// before their routes are registered.
const missingPathTimeout = 2 * time.Second

// fallBackToTCP switches to a TCP check if the guessed path does not exist, and reports whether it did. Many
// applications, such as Flask's first example, have no /health.
func (h *healthState) fallBackToTCP(now time.Time, err error) bool {
	if h.wasReady || !h.guessed || !isPathRejected(err) {
		return false
	}
	if h.firstRejection.IsZero() {
		h.firstRejection = now
	}
	if h.confirmed && now.Sub(h.firstRejection) < missingPathTimeout {
		return false
	}
	h.conf, h.guessed = tcpCheck(h.conf), false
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

// tcpCheck returns a check with the timing of conf that only connects to the port.
func tcpCheck(conf function.Health) function.Health {
	conf.Path = ""
	return conf
}

// isTimedOut reports whether the process has been unready for longer than its startup timeout, and must be
// replaced.
func (h *healthState) isTimedOut(now time.Time) bool {
	return !h.ready && now.Sub(h.since) > h.conf.StartupTimeout
}

// problemReportDelay is how long a start may take before problems are reported. Most functions respond by
// then.
const problemReportDelay = time.Second

// describeProblem explains to the user why a slow start is not finishing. It returns "" if there is no error,
// or if it is too early to report one.
func (h *healthState) describeProblem(now time.Time, err error) string {
	switch {
	case err == nil || h.wasReady || now.Sub(h.since) < problemReportDelay:
		return ""
	case probe.IsNotFound(err):
		return err.Error() + ": name a path that answers in health.path"
	case h.conf.Path != "" &&
		(errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) || errors.Is(err, context.DeadlineExceeded)):
		return err.Error() + "; if this is not an HTTP/1 server, set health: {tcp: true}"
	}
	return err.Error()
}

// listenPollInterval returns the pause before the process's sockets are checked again. It is at most a
// fiftieth of the startup time so far, so that polling neither delays a fast start noticeably nor burdens a
// slow one.
func (h *healthState) listenPollInterval(now time.Time) time.Duration {
	const minInterval, usualMax = time.Millisecond, 10 * time.Millisecond
	if h.periodicOnly {
		return h.conf.Period
	}
	age := now.Sub(h.since)
	return max(minInterval, min(age/50, max(usualMax, age/1000)))
}

// probeInterval returns the pause before the next probe.
func (h *healthState) probeInterval(now time.Time) time.Duration {
	switch {
	case h.successes > 0, h.periodicOnly:
		return h.conf.Period
	case h.wasReady:
		return min(h.conf.Period, recoveryProbeInterval)
	case !h.firstRejection.IsZero():
		return probe.NotFoundRetryDelay(now.Sub(h.firstRejection), fastProbeInterval)
	case now.Sub(h.since) < fastProbeWindow:
		return fastProbeInterval
	}
	return startupProbeInterval
}

var prober = probe.Prober{UserAgent: "slimfaas-local"}
