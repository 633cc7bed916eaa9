package replicas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// monitorResult is the reason why monitor.run returned.
type monitorResult int

const (
	processExited monitorResult = iota
	stopRequested
	readyTimedOut  // the process was not ready for too long
	portConflicted // another program has the port that the process needs
)

// monitor tracks the address and the readiness of one process of a replica, or of the external process behind
// a debugUrl. It never publishes an address before the process listens on it.
type monitor struct {
	fleet    *Fleet
	workload *workload
	replica  *replica
	health   *healthState

	host       string // the address at which edges reach it
	port       int    // 0 until the process listens
	portReason string // for the user: why the port differs from PORT
	published  bool   // the current address has been published

	// These are set only for a process that the fleet started.
	listeners *listenerTracker
	selector  portSelector
	exited    <-chan struct{}

	announced         bool           // the process was published, possibly without an address
	nextFullScan      time.Time      // until then, only the expected ports are checked
	foreign           []ports.Socket // sockets of other processes
	candidate         ports.Socket   // being probed to see whether it is the right socket; zero if that is known
	conflict          portConflict   // set when run returns portConflicted
	suspectedConflict portConflict   // a conflict that the output of the running process points to
	diagnosedAt       time.Time      // when diagnoseNoPort last computed diagnosis
	diagnosis         string
	lastProblem       string // the startup problem that was published last
	problemLogged     bool

	direct map[int]bool // cached results of servesDirectly
}

// announceDelay is how long a process may take to listen before it is published without an address. Most
// processes listen sooner, and skipping that extra event gets their address to waiting callers faster.
const announceDelay = 50 * time.Millisecond

// pollsPerFullScan is how many polls check only the expected ports before one scans all sockets of the
// process.
const pollsPerFullScan = 5

// errNotListening means that the process has no socket that could be dialed.
var errNotListening = fmt.Errorf("it listens nowhere yet: %w", syscall.ECONNREFUSED)

// run monitors the process until it exits, is asked to stop, times out, or runs into a port conflict.
func (m *monitor) run() monitorResult {
	ctx, cancel := context.WithCancel(context.Background()) // run waits for its probe, so no parent is needed
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	results := make(chan error, 1)
	first := time.Duration(0)
	switch {
	case m.health.conf.None:
		m.health.ready, m.health.wasReady = true, true
		m.publishReadiness(nil)
	case m.health.periodicOnly:
		first = m.health.conf.Period
	}
	timer := time.NewTimer(first)
	defer timer.Stop()
	probing := false
	var probedAt time.Time
	var probedPort int
	for {
		var err error
		select {
		case <-m.replica.stop:
			return stopRequested
		case <-m.exited:
			return processExited
		case <-timer.C:
			if probing {
				m.publishAddress()
				continue
			}
			var host string
			var port int
			now := time.Now()
			host, port, err = m.locate(now)
			if port != 0 && m.health.guessed {
				err = m.health.protocols[port].cachedError(now)
			}
			if port != 0 && err == nil && !m.readyWithoutProbe(now) && m.conflict.port == 0 {
				probedAt, probedPort = now, port
				runProbe := m.newProbe(now, host, port)
				probes.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, m.health.conf.Timeout)
					defer cancel()
					results <- runProbe(ctx)
				})
				probing = true
				timer.Reset(fastProbeInterval) // publish the address if the probe is slow, so that edges probe too
				continue
			}
		case err = <-results:
			probing = false
			m.recordProbe(probedAt, probedPort, err)
		}
		if m.conflict.port != 0 {
			return portConflicted
		}
		pause, timedOut := m.handleResult(time.Now(), err)
		if timedOut {
			return readyTimedOut
		}
		timer.Reset(pause)
	}
}

// readyWithoutProbe reports whether a listening socket is enough to consider the process ready.
func (m *monitor) readyWithoutProbe(now time.Time) bool {
	return m.health.conf.None || m.listeners != nil && m.candidate.Port == 0 && m.health.dueCheck(now).Path == "" &&
		m.health.conf.Port == 0 && !m.needsHold()
}

// locate returns the address to probe, and adopts it unless it is only a candidate. It returns
// errNotListening if there is none.
func (m *monitor) locate(now time.Time) (host string, port int, err error) {
	m.candidate = ports.Socket{}
	if m.listeners == nil {
		return m.host, m.port, nil
	}
	pause := m.health.listenPollInterval(now)
	if m.port == 0 && !m.health.periodicOnly && now.Before(m.nextFullScan) &&
		!slices.ContainsFunc([]int{m.selector.expectedPort(), m.selector.previous}, func(
			port int,
		) bool {
			return port != 0 && ports.MayBeListening(port)
		}) {
		return "", 0, errNotListening
	}
	m.nextFullScan = now.Add(pollsPerFullScan * pause)
	expected := 0
	if m.port != 0 { // it may still open its assigned port
		expected = m.selector.expectedPort()
	}
	own, others, err := m.listeners.scan(pause/2, expected, m.port == 0 && now.Sub(m.health.since) > problemReportDelay)
	if err != nil { // sockets cannot be listed, so assume the expected port
		own, others = []ports.Socket{{IP: loopback, Port: m.selector.expectedPort()}}, nil
	}
	m.foreign = others
	c := m.selector.selectSocket(now, own)
	if c.socket.Port == 0 {
		if socket, ok := m.listeners.findProxySocket(m.selector.expectedPort(), others, now); ok {
			c = portChoice{socket, true}
		}
	}
	switch {
	case c.socket.Port == 0:
		m.port = 0
		return "", 0, errNotListening
	case !c.certain:
		m.candidate = c.socket
		return c.socket.Host(), c.socket.Port, nil
	}
	return m.switchTo(c.socket)
}

// switchTo adopts a socket as the replica's address. It records a conflict instead if an unrelated process
// listens on the same address.
func (m *monitor) switchTo(to ports.Socket) (host string, port int, err error) {
	host, port = to.Host(), to.Port
	if host == m.host && port == m.port {
		return host, port, nil
	}
	if i := slices.IndexFunc(m.foreign, to.SharesAddress); i >= 0 {
		if t := m.fleet.conflictWith(&m.workload.fn, m.foreign[i]); !t.sibling {
			m.conflict = t
			return "", 0, errNotListening
		}
	}
	m.retractOtherProtocol()
	m.host, m.port, m.portReason, m.published = host, port, "", false
	if m.listeners != nil && m.selector.declared == 0 && port != m.selector.assigned {
		m.portReason = fmt.Sprintf("it listens there, and not on %d, the port in PORT", m.selector.assigned)
		if port != m.selector.previous {
			m.fleet.opts.Log.Info("function ignores PORT; using the port it listens on", "fn", m.workload.fn.Name, "port", port)
		}
		m.selector.previous = port
	}
	return host, port, nil
}

// publishAddress publishes the replica's address and health check, unless that has been done.
func (m *monitor) publishAddress() {
	if !m.published && m.port != 0 {
		m.fleet.updateReplica(m.workload, m.replica, m.fillAddress)
	}
}

// fillAddress copies the address and health check into the published state, and marks them as published.
func (m *monitor) fillAddress(published *wire.LocalReplica) {
	m.published = true
	published.Host, published.Port, published.PortReason, published.Health = m.host, m.port, m.portReason, m.edgeProbe()
}

// handleResult processes the result of a probe, or errNotListening. It returns the pause before the next
// check, and whether the process has been unready for too long.
func (m *monitor) handleResult(now time.Time, err error) (pause time.Duration, timedOut bool) {
	h := m.health
	if h.conf.None {
		m.publishAddress()
		if m.port == 0 {
			return h.listenPollInterval(now), false
		}
		return h.conf.Period, false
	}
	if socket := m.candidate; socket.Port != 0 && !errors.Is(err, errNotListening) {
		if !isHTTPResponse(err) {
			m.selector.candidateIndex++
			return fastProbeInterval, false
		}
		m.candidate = ports.Socket{}
		if _, _, err := m.switchTo(socket); err != nil {
			return fastProbeInterval, false
		}
	}
	if m.acceptOtherProtocol() {
		err = nil
	}
	// The port of the previous start may be wrong now.
	if !h.wasReady && m.port == m.selector.previous && !isHTTPResponse(err) {
		m.selector.previous = 0
	}
	pathMissing := h.guessed && h.firstRejection.IsZero() && probe.IsNotFound(err)
	switch guessed := h.guessed; {
	case h.fallBackToTCP(now, err):
		m.fleet.opts.Log.Info("function has no /health; it is ready when its port is open", "fn", m.workload.fn.Name)
		m.rememberHealthPath(healthPathAbsent)
		err = nil
	case err == nil && guessed && !h.wasReady:
		m.rememberHealthPath(healthPathPresent)
	}
	switch {
	case h.recordResult(now, err):
		m.publishReadiness(err)
	case pathMissing: // one prober is enough, so withhold the check from edges
		m.fleet.updateReplica(m.workload, m.replica, func(published *wire.LocalReplica) {
			m.fillAddress(published)
			published.Health = nil
		})
	default:
		m.publishAddress()
		m.reportStartProblem(now, err)
	}
	if m.exited != nil && h.isTimedOut(now) {
		if m.port == 0 || !ports.HasConnections(m.port) {
			return 0, true
		}
		return h.conf.Period, false
	}
	if errors.Is(err, errNotListening) {
		if !m.announced && now.Sub(h.since) > announceDelay {
			m.fleet.updateReplica(m.workload, m.replica, func(*wire.LocalReplica) { m.announced = true })
		}
		return h.listenPollInterval(now), false
	}
	return h.probeInterval(now), false
}

// isHTTPResponse reports whether a probe result shows a port that serves callers. A debugger's port responds
// with 400, and a database does not speak HTTP.
func isHTTPResponse(err error) bool {
	var status *probe.StatusError
	return err == nil || errors.As(err, &status) && status.Code != 400
}

// rememberHealthPath caches for later starts whether the function serves /health.
func (m *monitor) rememberHealthPath(health string) {
	m.fleet.opts.Discovery.update(&m.workload.fn, func(h *discovered) { h.Health = health })
}

// publishReadiness publishes that the replica is ready, or the error that made it unready.
func (m *monitor) publishReadiness(err error) {
	m.fleet.updateReplica(m.workload, m.replica, func(published *wire.LocalReplica) {
		if m.port != 0 {
			m.fillAddress(published)
		}
		published.WasReady = m.health.wasReady
		published.State, published.Detail = wire.LocalReady, ""
		if !m.health.ready {
			published.State, published.Detail = wire.LocalNotReady, err.Error()
		}
	})
	if err == nil && m.listeners != nil && m.selector.declared == 0 && m.port != 0 {
		m.fleet.opts.Discovery.update(&m.workload.fn, func(h *discovered) {
			h.Port = m.port
			if m.port == m.selector.assigned {
				h.Port = 0
			}
		})
	}
}

// reportStartProblem publishes why a slow start is not finishing. It logs at most one problem per process,
// and none for a process that just takes a few seconds to listen.
func (m *monitor) reportStartProblem(now time.Time, err error) {
	text := m.health.describeProblem(now, err)
	if errors.Is(err, errNotListening) && text != "" {
		text = m.diagnoseNoPort(now)
	}
	// Stay silent about a suspect port, whose protocol is about to be determined.
	if g := m.health.protocols[m.port]; text == "" || g.isSuspect() && !g.notHTTP {
		return
	}
	if !m.problemLogged && (text != problemNoPort || now.Sub(m.health.since) > slowStartAfter) {
		m.problemLogged, m.replica.loggedProblem = true, text
		m.fleet.opts.Log.Warn("function is not ready yet", "replica", m.replica.name, "reason", text)
	}
	if text != m.lastProblem {
		m.lastProblem = text
		m.fleet.updateReplica(m.workload, m.replica, func(published *wire.LocalReplica) { published.Detail = text })
	}
}

// problemNoPort is the problem of a process that does not listen yet. Many need seconds for that, so it is
// logged only after slowStartAfter.
const (
	problemNoPort  = "it listens on no port yet"
	slowStartAfter = 10 * time.Second
)

// diagnoseNoPort explains to the user why the process has no address yet. It recomputes the explanation at
// most once a second.
func (m *monitor) diagnoseNoPort(now time.Time) string {
	if now.Sub(m.diagnosedAt) < time.Second {
		return m.diagnosis
	}
	m.diagnosedAt, m.diagnosis = now, problemNoPort
	own, _, err := m.listeners.scan(time.Second, 0, true)
	if err != nil {
		return m.diagnosis
	}
	var open []string
	for _, s := range own {
		if port := fmt.Sprint(s.Port); !slices.Contains(open, port) {
			open = append(open, port)
		}
	}
	t := m.fleet.detectConflict(&m.workload.fn, m.listeners.process.CurrentTail(), len(own) == 0)
	if t.sibling && strings.HasPrefix(t.holder, m.replica.name+" ") { // it has opened the port since its sockets were read
		return m.diagnosis
	}
	if m.suspectedConflict.port != 0 && t.port == 0 && len(own) == 0 { // some never exit: nodemon waits for a file change
		m.conflict = m.suspectedConflict
	}
	m.suspectedConflict = t
	if t.port != 0 {
		m.diagnosis = t.String()
	} else if m.selector.declared != 0 && len(open) > 0 {
		m.diagnosis = fmt.Sprintf(
			"it listens on %s, and not on %d, which %s names: write where it listens, or leave that out",
			strings.Join(open, " and "), m.selector.declared, function.AnnotationPort)
	}
	return m.diagnosis
}
