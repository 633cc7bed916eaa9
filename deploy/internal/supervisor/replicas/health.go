package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// Paces of the questions while the answer is awaited, and how many failures make a ready replica not ready: one slow
// answer on a busy laptop is no outage. A refused connection is believed at once.
const (
	askEarly    = 25 * time.Millisecond
	askStarting = 100 * time.Millisecond
	earlyFor    = 2 * time.Second
	askAgain    = 250 * time.Millisecond
	failures    = 3
)

// health follows the answers of one process. It has no clock: the time comes with each answer.
type health struct {
	conf   function.Health
	guess  bool      // nobody wrote conf
	known  bool      // guessed right at an earlier start
	opened time.Time // first 404 for the path; zero: there was none
	late   bool      // SlimFaas/ProbeEarly is false: one question each period from the start, as a kubelet does
	since  time.Time // start, or when it ceased to be ready
	ready  bool
	was    bool // ready once
	good   int  // answers in a row
	failed int  // in a row

	// Used only while the path is guessed.
	probedAt  time.Time             // start of the last HTTP probe
	protocols map[int]protocolGuess // by port
}

// guessedPeriod is the interval between requests for a guessed path once the function is ready. An application
// with one handler for all paths does real work for each of them.
const guessedPeriod = 30 * time.Second

// dueCheck returns the check to run now. Between two requests for a guessed path, only the port is checked.
func (h *health) dueCheck(now time.Time) function.Health {
	if h.guess && h.ready && h.failed == 0 && now.Sub(h.probedAt) < guessedPeriod {
		return openPort(h.conf)
	}
	return h.conf
}

// answer takes one answer and says whether ready changed.
func (h *health) answer(now time.Time, err error) (changed bool) {
	if err == nil {
		h.good, h.failed = h.good+1, 0
		if h.ready || h.good < h.conf.SuccessThreshold {
			return false
		}
		h.ready, h.was = true, true
		return true
	}
	h.good = 0
	h.failed++
	if h.ready && (h.failed >= failures || errors.Is(err, syscall.ECONNREFUSED)) {
		h.ready, h.since = false, now
		return true
	}
	return false
}

// pathless is how long /health may be 404, once there are answers, where an earlier start had it: routes may come late.
const pathless = 2 * time.Second

// giveUp says whether an open port is enough from now on: the path was only guessed, and is not there. Flask's first example has one page,
// and that is not /health.
func (h *health) giveUp(now time.Time, err error) bool {
	if h.was || !h.guess || !unwelcome(err) {
		return false
	}
	if h.opened.IsZero() {
		h.opened = now
	}
	if h.known && now.Sub(h.opened) < pathless {
		return false
	}
	h.conf, h.guess = openPort(h.conf), false
	return true
}

// unwelcome says whether a server takes no such question: its path is missing, or is for others. One that has too much to do, or is not well, says so
// with another status.
func unwelcome(err error) bool {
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

// openPort is a health that a TCP connect says, with the periods of another.
func openPort(conf function.Health) function.Health {
	conf.Path = ""
	return conf
}

// hopeless: not ready for longer than a start may take; the process is replaced.
func (h *health) hopeless(now time.Time) bool {
	return !h.ready && now.Sub(h.since) > h.conf.StartupTimeout
}

// quietFor is how long a start is nobody's business: most functions answer by then.
const quietFor = time.Second

// complaint is what stands in the way of a start that takes long, for people; empty: nothing is known, or it is early.
func (h *health) complaint(now time.Time, err error) string {
	switch {
	case err == nil || h.was || now.Sub(h.since) < quietFor:
		return ""
	case probe.Missing(err):
		return err.Error() + ": name a path that answers in health.path"
	case h.conf.Path != "" && (errors.Is(err, probe.ErrNotHTTP) || errors.Is(err, probe.ErrClosed) || errors.Is(err, context.DeadlineExceeded)):
		return err.Error() + "; if this is not an HTTP/1 server, set health: {tcp: true}"
	}
	return err.Error()
}

// listenPause is until the next look at what the process listens on. It is a fiftieth of the time that the start has taken, so that the look costs
// no start a noticeable part, and does not burden a long one.
func (h *health) listenPause(now time.Time) time.Duration {
	const least, most = time.Millisecond, 10 * time.Millisecond
	if h.late {
		return h.conf.Period
	}
	age := now.Sub(h.since)
	return max(least, min(age/50, max(most, age/1000)))
}

// pause until the next question.
func (h *health) pause(now time.Time) time.Duration {
	switch {
	case h.good > 0, h.late:
		return h.conf.Period
	case h.was:
		return min(h.conf.Period, askAgain)
	case !h.opened.IsZero():
		return probe.Again(now.Sub(h.opened), askEarly)
	case now.Sub(h.since) < earlyFor:
		return askEarly
	}
	return askStarting
}

// asker puts the questions.
var asker = probe.Asker{UserAgent: "slimfaas-local"}

// caller is the client for shutdown hooks: a connection each, no redirects, no proxy.
var caller = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// post calls a hook; nil means 2xx or 3xx.
func post(ctx context.Context, url string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return fmt.Errorf("calling %s: %w", url, err)
	}
	res, err := caller.Do(req)
	if err != nil {
		return err // says method and address already
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 4096) // the answer is its status
	if res.StatusCode < 200 || res.StatusCode > 399 {
		return &probe.StatusError{Method: req.Method, Path: req.URL.Path, Code: res.StatusCode}
	}
	return nil
}
