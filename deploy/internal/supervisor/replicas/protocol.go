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
		g.retryAt = now.Add(min(max(elapsed, fastProbeInterval), closeTolerance-elapsed))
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

// isSuspect reports whether the port appears to speak another protocol.
func (g protocolGuess) isSuspect() bool { return g.notHTTP || !g.closedSince.IsZero() }

// forwarders are prefixes of the names of programs that listen on behalf of a container or another machine.
// Rootless engines start them as descendants of the function's process.
var forwarders = []string{
	"com.docker.", "conmon", "docker-proxy", "gvproxy", "kubectl", "passt", "pasta", "podman", "rootlesskit",
	"rootlessport",
	"slirp4netns", "vpnkit",
}

// servesDirectly reports whether the function itself, and not a port forwarder, accepts connections on port.
func (m *monitor) servesDirectly(port int) bool {
	if m.listeners == nil {
		return false
	}
	direct, cached := m.direct[port]
	if cached {
		return direct
	}
	all, err := ports.ListeningCached(fastProbeInterval)
	if err != nil {
		return false
	}
	i := slices.IndexFunc(all, func(s ports.Socket) bool { return s.Port == port && m.listeners.own[s.ID] })
	if i < 0 {
		return false
	}
	direct = len(ports.HeldBy([]int{m.listeners.process.PID}, all[i:i+1])) > 0 && !isForwarder(m.workload.fn.Command[0])
	if !direct {
		_, name := ports.Owner(all[i]) // takes milliseconds
		direct = !isForwarder(name)
	}
	if m.direct == nil {
		m.direct = map[int]bool{}
	}
	m.direct[port] = direct
	return direct
}

func isForwarder(program string) bool {
	name := filepath.Base(program)
	return slices.ContainsFunc(forwarders, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// needsHold reports whether the function's open port, which sufficed at an earlier start, is a port forwarder's
// and therefore says nothing about the function yet.
func (m *monitor) needsHold() bool {
	return m.workload.fn.Guessed && !m.health.guessed && !m.health.wasReady && m.listeners != nil && m.port != 0 &&
		!m.servesDirectly(m.port)
}

// newProbe returns the probe that is due for an address. The probe may run in another goroutine.
func (m *monitor) newProbe(now time.Time, host string, port int) func(context.Context) error {
	if m.needsHold() {
		return func(ctx context.Context) error { return prober.Hold(ctx, host, port, holdTime) }
	}
	check := m.health.dueCheck(now)
	return func(ctx context.Context) error { return prober.Probe(ctx, host, port, &check) }
}

// recordProbe notes the result of a probe of the guessed path that began at the given time.
func (m *monitor) recordProbe(began time.Time, port int, err error) {
	h := m.health
	if !h.guessed || h.dueCheck(began).Path == "" {
		return
	}
	h.probedAt = began
	if h.wasReady {
		return
	}
	if h.protocols == nil {
		h.protocols = map[int]protocolGuess{}
	}
	g := h.protocols[port]
	suspect := g.isSuspect()
	g.record(time.Now(), err, errors.Is(err, probe.ErrClosed) && m.servesDirectly(port))
	h.protocols[port] = g
	if g.isSuspect() != suspect {
		m.published = false // edges do not probe a suspect port
	}
}

// acceptOtherProtocol makes an open port sufficient, now and at later starts, if the function's port has turned
// out not to speak HTTP/1. It reports whether it did so.
func (m *monitor) acceptOtherProtocol() bool {
	h := m.health
	if !h.guessed || h.wasReady || !h.protocols[m.port].notHTTP {
		return false
	}
	if h.confirmed && m.port != m.selector.expectedPort() && m.port != m.fleet.opts.Discovery.get(&m.workload.fn).Port {
		return false // an HTTP server that opens another port first, such as a debugger's
	}
	m.fleet.opts.Log.Info("function does not speak HTTP/1; it is ready when its port is open",
		"fn", m.workload.fn.Name, "port", m.port)
	h.conf, h.guessed = tcpCheck(h.conf), false
	m.selector.noHTTPProbe = true
	if m.port != m.selector.expectedPort() {
		m.selector.previous = m.port
	}
	m.rememberHealthPath(healthPathAbsent)
	return true
}

// retractOtherProtocol is called before the function moves to another port. If the port that it leaves was
// accepted without HTTP, that was a side port, and later starts wait for the real one.
func (m *monitor) retractOtherProtocol() {
	if m.health.guessed || !m.health.protocols[m.port].notHTTP {
		return
	}
	m.fleet.opts.Discovery.update(&m.workload.fn, func(h *discovered) { *h = discovered{Health: healthPathPresent} })
}

// edgeProbe returns the probe that edges may send to the replica, or nil if they must wait for our result.
func (m *monitor) edgeProbe() *function.Health {
	h := m.health
	if h.guessed && !h.wasReady && (!h.confirmed || h.protocols[m.port].isSuspect()) || m.needsHold() {
		return nil
	}
	conf := h.conf
	return &conf
}
