package replicas

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

const (
	// closeTolerance is how long a function's own socket may close connections without a response before the
	// function is taken for a server of another protocol.
	closeTolerance = 2 * time.Second
	// holdTime is how long a port forwarder must keep a connection open to show that its target listens.
	holdTime = 250 * time.Millisecond
)

// protocolGuess collects evidence on whether one port speaks HTTP/1. It has no clock.
//
// Silence is no evidence: a development server may compile for a minute before its first response.
type protocolGuess struct {
	spokeHTTP   bool      // final: later errors are those of an HTTP server
	notHTTP     bool      // final
	closedSince time.Time // start of the current series of closed connections; zero if there is none
	retryAt     time.Time // no probe is sent before this time
	lastErr     error
}

// record takes the result of an HTTP probe. direct is false if a port forwarder may have closed the connection.
func (g *protocolGuess) record(now time.Time, err error, direct bool) {
	g.lastErr = err
	var status *probe.StatusError
	switch {
	case g.spokeHTTP, err == nil, errors.As(err, &status):
		*g = protocolGuess{spokeHTTP: true}
	case errors.Is(err, probe.ErrNotHTTP):
		g.notHTTP = true
	case errors.Is(err, probe.ErrClosed) && direct:
		if g.closedSince.IsZero() {
			g.closedSince = now
		}
		// Databases log each HTTP request as an error, so the pauses double.
		elapsed := now.Sub(g.closedSince)
		g.notHTTP = elapsed >= closeTolerance
		g.retryAt = now.Add(min(max(elapsed, askEarly), closeTolerance-elapsed))
	default:
		g.closedSince = time.Time{}
	}
}

// cachedError returns the last error if the port must not be sent HTTP now, and nil otherwise.
func (g protocolGuess) cachedError(now time.Time) error {
	if g.notHTTP || now.Before(g.retryAt) {
		return g.lastErr
	}
	return nil
}

// suspect reports whether the port appears to speak another protocol.
func (g protocolGuess) suspect() bool { return g.notHTTP || !g.closedSince.IsZero() }

// forwarders are prefixes of the names of programs that listen on behalf of a container or another machine.
// Rootless engines start them as descendants of the function's process.
var forwarders = []string{
	"com.docker.", "conmon", "docker-proxy", "gvproxy", "kubectl", "passt", "pasta", "podman", "rootlesskit", "rootlessport",
	"slirp4netns", "vpnkit",
}

// servesDirectly reports whether the function itself, and not a port forwarder, accepts connections on port.
func (l *follower) servesDirectly(port int) bool {
	if l.ears == nil {
		return false
	}
	direct, cached := l.direct[port]
	if cached {
		return direct
	}
	all, err := ports.ListeningCached(askEarly)
	if err != nil {
		return false
	}
	i := slices.IndexFunc(all, func(s ports.Socket) bool { return s.Port == port && l.ears.own[s.ID] })
	if i < 0 {
		return false
	}
	direct = len(ports.HeldBy([]int{l.ears.process.PID}, all[i:i+1])) > 0 && !isForwarder(l.w.f.Command[0])
	if !direct {
		_, name := ports.Owner(all[i]) // takes milliseconds
		direct = !isForwarder(name)
	}
	if l.direct == nil {
		l.direct = map[int]bool{}
	}
	l.direct[port] = direct
	return direct
}

func isForwarder(program string) bool {
	name := filepath.Base(program)
	return slices.ContainsFunc(forwarders, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// needsHold reports whether the function's open port, which sufficed at an earlier start, is a port forwarder's
// and therefore says nothing about the function yet.
func (l *follower) needsHold() bool {
	return l.w.f.Guessed && !l.h.guess && !l.h.was && l.ears != nil && l.port != 0 && !l.servesDirectly(l.port)
}

// newProbe returns the probe that is due for an address. The probe may run in another goroutine.
func (l *follower) newProbe(now time.Time, host string, port int) func(context.Context) error {
	if l.needsHold() {
		return func(ctx context.Context) error { return asker.Hold(ctx, host, port, holdTime) }
	}
	check := l.h.dueCheck(now)
	return func(ctx context.Context) error { return asker.Ask(ctx, host, port, &check) }
}

// recordProbe notes the result of a probe of the guessed path that began at the given time.
func (l *follower) recordProbe(began time.Time, port int, err error) {
	h := l.h
	if !h.guess || h.dueCheck(began).Path == "" {
		return
	}
	h.probedAt = began
	if h.was {
		return
	}
	if h.protocols == nil {
		h.protocols = map[int]protocolGuess{}
	}
	g := h.protocols[port]
	suspect := g.suspect()
	g.record(time.Now(), err, errors.Is(err, probe.ErrClosed) && l.servesDirectly(port))
	h.protocols[port] = g
	if g.suspect() != suspect {
		l.published = false // edges do not probe a suspect port
	}
}

// acceptOtherProtocol makes an open port sufficient, now and at later starts, if the function's port has turned
// out not to speak HTTP/1. It reports whether it did so.
func (l *follower) acceptOtherProtocol() bool {
	h := l.h
	if !h.guess || h.was || !h.protocols[l.port].notHTTP {
		return false
	}
	if h.known && l.port != l.site.wanted() && l.port != l.f.o.Habits.get(&l.w.f).Port {
		return false // an HTTP server that opens another port first, such as a debugger's
	}
	l.f.o.Log.Info("function does not speak HTTP/1; it is ready when its port is open", "fn", l.w.f.Name, "port", l.port)
	h.conf, h.guess = openPort(h.conf), false
	l.site.mute = true
	if l.port != l.site.wanted() {
		l.site.before = l.port
	}
	l.learn(noHealth)
	return true
}

// retractOtherProtocol is called before the function moves to another port. If the port that it leaves was
// accepted without HTTP, that was a side port, and later starts wait for the real one.
func (l *follower) retractOtherProtocol() {
	if l.h.guess || !l.h.protocols[l.port].notHTTP {
		return
	}
	l.f.o.Habits.learn(&l.w.f, func(h *habit) { *h = habit{Health: hasHealth} })
}

// edgeProbe returns the probe that edges may send to the replica, or nil if they must wait for our result.
func (l *follower) edgeProbe() *function.Health {
	h := l.h
	if h.guess && !h.was && (!h.known || h.protocols[l.port].suspect()) || l.needsHold() {
		return nil
	}
	conf := h.conf
	return &conf
}
