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

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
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

// monitor tracks the address and the readiness of one process of a replica, or of the process that the user
// runs at the manifest's debugUrl. It publishes both, which means reporting them to the rest of SlimFaas, but
// never an address before the process listens on it.
//
// The expected port is the one in the annotation SlimFaas/Port, or else the one passed in $PORT. A process
// may ignore it and listen elsewhere.
type monitor struct {
	// fleet runs all functions, and workload is the function to which replica belongs.
	fleet    *Fleet
	workload *workload
	replica  *replica
	health   *healthState

	host             string // the host at which the edges reach the process
	port             int    // 0 until the process listens
	lastPort         int    // like port, but kept after the process has closed it
	portReason       string // explains to the user why the port differs from $PORT
	isForwarded      bool   // the socket at that address is a forwarder's; see selectForwarderSocket
	addressPublished bool

	// These are set only for a process that the fleet started, and not for a debugUrl.
	listeners    *listenerTracker
	portSelector portSelector
	processDone  <-chan struct{}

	publishedAsStarting bool               // the replica was published as starting, before it had an address
	nextFullScanAt      time.Time          // until then, only the expected ports are checked
	foreignSockets      []sockowner.Socket // sockets of other processes
	// candidateSocket is being probed because it may be the function's HTTP port. It is zero if there is
	// none.
	candidateSocket    sockowner.Socket
	conflict           portConflict // set when run returns portConflicted
	suspectedConflict  portConflict // a port conflict that the still running process has mentioned in its output
	diagnosedAt        time.Time    // when noPortDiagnosis was last computed
	noPortDiagnosis    string
	targetPortErr      error  // why the address is withheld although the process listens; see checkTargetPorts
	lastProblem        string // the startup problem that was published last
	startProblemLogged bool

	// servesDirectlyByPort caches whether the function itself accepts the connections on a port. The
	// alternative is a forwarder, such as a container engine, which accepts them even before the function
	// listens.
	servesDirectlyByPort  map[int]bool
	firstForwarderProbeAt time.Time // see newForwarderProbe
	// pendingProbes holds the open requests for the default path, by port.
	pendingProbes map[int]*pendingProbe
}

// startPublishDelay is how long a process may take to listen before it is published without an address. Most
// processes listen sooner, and skipping that extra event gets their address to waiting callers faster.
const startPublishDelay = 50 * time.Millisecond

// pollsPerFullScan is how many polls check only the expected ports before one scans all sockets of the
// process.
const pollsPerFullScan = 5

// errNotListening means that the process has no socket that could be dialed.
var errNotListening = fmt.Errorf("it is not listening yet: %w", syscall.ECONNREFUSED)

// run monitors the process until it exits, is asked to stop, times out, or runs into a port conflict.
func (m *monitor) run() monitorResult {
	// run waits for its probe goroutine, so no parent context is needed
	ctx, cancel := context.WithCancel(context.Background())
	var probes sync.WaitGroup
	defer m.cancelPendingProbes()
	defer probes.Wait()
	defer cancel()
	results := make(chan error, 1)
	firstDelay := time.Duration(0)
	switch {
	// With check.None, health checks are disabled and the process counts as ready at once.
	case m.health.check.None:
		m.health.ready = true
		m.health.wasEverReady = true
		m.publishReadiness(nil)
	case m.health.skipFastStartupProbes:
		firstDelay = m.health.check.Period
	}
	timer := time.NewTimer(firstDelay)
	defer timer.Stop()
	probing := false
	var probedAt time.Time
	var probedPort int
	for {
		var err error
		select {
		case <-m.replica.stopCh:
			return stopRequested
		case <-m.processDone:
			return processExited
		case <-timer.C:
			if probing {
				m.publishAddress()
				continue
			}
			var host string
			var port int
			now := time.Now()
			host, port, err = m.updateAddress(now)
			// Without a configured health check, the default path /health is tried. A port that seems not to
			// speak HTTP is spared the probe, and its last error is reused.
			if port != 0 && m.health.usesDefaultPath {
				err = m.health.protocolByPort[port].cachedError(now)
			}
			if port != 0 && err == nil && !m.isReadyWithoutProbe(now) && m.conflict.port == 0 {
				probedAt = now
				probedPort = port
				runProbe := m.newProbe(now, host, port)
				probes.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, m.health.check.Timeout)
					defer cancel()
					results <- runProbe(ctx)
				})
				probing = true
				// if the probe is slow, the timer publishes the address so that edges can probe too
				timer.Reset(earlyStartupProbeInterval)
				continue
			}
		case err = <-results:
			probing = false
			m.recordProbe(probedAt, probedPort, err)
		}
		if m.conflict.port != 0 {
			return portConflicted
		}
		delay, timedOut := m.handleResult(time.Now(), err)
		if timedOut {
			return readyTimedOut
		}
		if m.health.ready {
			m.reportPortChoice()
		}
		timer.Reset(delay)
	}
}

// isReadyWithoutProbe reports whether a listening socket is enough to consider the process ready.
func (m *monitor) isReadyWithoutProbe(now time.Time) bool {
	if m.usesHealthCommand(now) {
		return false
	}
	// A check without a Path only connects. That adds nothing once the socket is known, unless the check has
	// its own Port or the socket belongs to a forwarder.
	return m.health.check.None || (m.listeners != nil && m.candidateSocket.Port == 0 &&
		m.health.nextCheck(now).Path == "" &&
		m.health.check.Port == 0 && !m.needsForwarderProbe())
}

// updateAddress returns the address to probe. That becomes the replica's address, unless the socket is only a
// candidate that a probe must confirm first. It returns errNotListening if there is no address.
func (m *monitor) updateAddress(now time.Time) (host string, port int, err error) {
	m.candidateSocket = sockowner.Socket{}
	if m.listeners == nil {
		return m.host, m.port, nil
	}
	delay := m.health.listenPollInterval(now)
	if m.port == 0 && !m.health.skipFastStartupProbes && now.Before(m.nextFullScanAt) &&
		!slices.ContainsFunc([]int{m.portSelector.expectedPort(), m.portSelector.portAtLastStart}, func(
			port int,
		) bool {
			return port != 0 && sockowner.MayBeListening(port)
		}) {
		return "", 0, errNotListening
	}
	m.nextFullScanAt = now.Add(pollsPerFullScan * delay)
	portToWatch := 0
	if m.port != 0 { // the process listens elsewhere, but may still open the expected port
		portToWatch = m.portSelector.expectedPort()
	}
	// The socket list may be delay/2 old. Once the start is overdue, the last argument extends the search to
	// processes that a system service started on behalf of this one.
	ownSockets, otherSockets, err := m.listeners.scan(delay/2, portToWatch,
		m.port == 0 && now.Sub(m.health.notReadySince) > problemReportDelay)
	if err != nil && m.port != 0 { // a failed scan is no evidence that the process has moved
		return m.host, m.port, nil
	}
	if err != nil { // sockets cannot be listed, so assume the expected port
		ownSockets, otherSockets = []sockowner.Socket{{IP: loopback, Port: m.portSelector.expectedPort()}}, nil
	}
	m.foreignSockets = otherSockets
	m.portSelector.protocolByPort = m.health.protocolByPort
	choice := m.portSelector.selectSocket(now, ownSockets)
	if choice.socket.Port == 0 {
		if socket, ok := m.findForwarder(otherSockets, now); ok {
			// A forwarder's socket counts as confirmed without a probe.
			choice = portChoice{socket, true}
		}
	}
	m.targetPortErr = nil
	if choice.socket.Port != 0 {
		m.targetPortErr = m.checkTargetPorts(now, choice.socket.DialHost(), ownSockets, otherSockets)
	}
	switch {
	case choice.socket.Port == 0, m.targetPortErr != nil:
		m.withdrawAddress()
		m.port = 0
		return "", 0, errNotListening
	case !choice.isConfirmed:
		m.candidateSocket = choice.socket
		return choice.socket.DialHost(), choice.socket.Port, nil
	}
	return m.adoptSocket(choice.socket)
}

// findForwarder returns the socket that listens on the expected port on behalf of the process. A process that has
// served a fixed port itself has none: whoever opens that port after it is another application.
func (m *monitor) findForwarder(others []sockowner.Socket, now time.Time) (sockowner.Socket, bool) {
	hasServedItself := m.health.wasEverReady && m.lastPort != 0 && !m.isForwarded
	if hasServedItself && m.portSelector.annotationPort != 0 {
		return sockowner.Socket{}, false
	}
	return m.listeners.selectForwarderSocket(m.portSelector.expectedPort(), others, now)
}

// isPortTaken reports whether another program listens on port instead of the process.
func (m *monitor) isPortTaken(port int) bool {
	own, others, _ := m.listeners.scan(0, port, true) // after an error, no port is known to be taken
	_, isOwn := sockowner.FindListenerOnPort(port, own)
	_, isForeign := sockowner.FindListenerOnPort(port, others)
	forwarder, _ := m.findForwarder(others, time.Now())
	return isForeign && !isOwn && forwarder.Port != port
}

// adoptSocket adopts a socket as the replica's address. It records a conflict instead if an unrelated process
// listens on the same address.
func (m *monitor) adoptSocket(socket sockowner.Socket) (host string, port int, err error) {
	host, port = socket.DialHost(), socket.Port
	m.isForwarded = slices.Contains(m.foreignSockets, socket)
	if host == m.host && port == m.port {
		return host, port, nil
	}
	if m.workload.fn.HasEdgePort(port) { // the process was faster than the edge
		m.conflict = m.fleet.conflictWith(&m.workload.fn, socket)
		return "", 0, errNotListening
	}
	if i := slices.IndexFunc(m.foreignSockets, socket.SharesAddress); i >= 0 {
		if conflict := m.fleet.conflictWith(&m.workload.fn, m.foreignSockets[i]); !conflict.heldBySameFunction {
			m.conflict = conflict
			return "", 0, errNotListening
		}
	}
	m.undoNonHTTPDetection()
	m.host = host
	m.port = port
	m.lastPort = port
	if m.listeners != nil && m.listeners.process != nil {
		m.listeners.process.SetDetectedPort(port)
	}
	m.portReason = ""
	m.addressPublished = false
	if m.listeners != nil && m.portSelector.annotationPort == 0 && port != m.portSelector.envPort {
		m.portReason = fmt.Sprintf("detected; the application ignores PORT=%d", m.portSelector.envPort)
		if port != m.portSelector.portAtLastStart {
			m.fleet.opts.Log.Info("function ignores PORT; using the port it listens on", "fn", m.workload.fn.Name, "port", port)
		}
		m.portSelector.portAtLastStart = port
	}
	return host, port, nil
}

// publishAddress publishes the replica's address and health check, unless that has been done.
func (m *monitor) publishAddress() {
	if !m.addressPublished && m.port != 0 {
		m.fleet.updateReplica(m.workload, m.replica, m.fillAddress)
	}
}

// withdrawAddress unpublishes the address if its port, or one that an annotation names, is no longer the function's
// own, so that neither connections nor idle checks reach another program.
func (m *monitor) withdrawAddress() {
	if !m.addressPublished {
		return
	}
	_, mayBeTaken := sockowner.FindListenerOnPort(m.lastPort, m.foreignSockets) // or reopened, and not checked yet
	if m.targetPortErr != nil || (mayBeTaken && m.isPortTaken(m.lastPort)) {
		m.addressPublished = false
		m.fleet.updateReplica(m.workload, m.replica, func(status *wire.LocalReplica) { status.Host, status.Port = "", 0 })
	}
}

// mayBeTooBusy reports whether a process that fails its health check may be working, and so must not be replaced:
// it has open connections, or it has an idle check whose MaxDelay has not passed yet.
func (m *monitor) mayBeTooBusy(now time.Time) bool {
	if m.port == 0 {
		return false
	}
	check := m.workload.fn.Spec.IdleCheck
	return (check != nil && m.health.wasEverReady && now.Sub(m.health.notReadySince) < check.MaxDelay) ||
		sockowner.HasConnections(m.port)
}

// fillAddress copies the address and health check into the published state, and marks them as published.
// Fleet.mu must be held.
func (m *monitor) fillAddress(status *wire.LocalReplica) {
	m.addressPublished = true
	m.replica.isForwarded = m.isForwarded
	status.Host = m.host
	status.Port = m.port
	status.PortReason = m.portReason
	status.ReadinessProbe = m.healthCheckForEdges()
}

// handleResult processes the result of a probe, or errNotListening. It returns the pause before the next
// check, and whether the process has been unready for too long.
func (m *monitor) handleResult(now time.Time, err error) (delay time.Duration, timedOut bool) {
	h := m.health
	if h.check.None {
		m.publishAddress()
		if m.port == 0 {
			return h.listenPollInterval(now), false
		}
		return h.check.Period, false
	}
	if socket := m.candidateSocket; socket.Port != 0 && !errors.Is(err, errNotListening) {
		// Move on to the next socket of the process if this one is not the application's.
		if !looksLikeAppPort(err) {
			m.portSelector.candidateIndex++
			return earlyStartupProbeInterval, false
		}
		m.candidateSocket = sockowner.Socket{}
		if _, _, err := m.adoptSocket(socket); err != nil {
			return earlyStartupProbeInterval, false
		}
	}
	if m.useTCPCheckIfNotHTTP() {
		err = nil
	}
	// The port that the function used at its last start does not serve HTTP now, so stop preferring it.
	if !h.wasEverReady && m.port == m.portSelector.portAtLastStart && !looksLikeAppPort(err) {
		m.portSelector.portAtLastStart = 0
	}
	pathMissing := h.usesDefaultPath && h.pathFirstRejectedAt.IsZero() && probe.IsNotFound(err)
	switch usedDefaultPath := h.usesDefaultPath; {
	case h.tryFallBackToTCP(now, err):
		m.fleet.opts.Log.Info("function has no /health; it is ready when its port is open", "fn", m.workload.fn.Name)
		// Behind a forwarder, only a response proves that the server is up, so each start asks again.
		if !h.wasEverReady && (m.listeners == nil || m.servesDirectly(m.port)) {
			m.rememberHealthPath(healthPathAbsent)
		}
		err = nil
	case err == nil && usedDefaultPath && !h.wasEverReady:
		m.rememberHealthPath(healthPathPresent)
	}
	wasWithheld := h.wouldBeFloodedByEdges()
	err = h.ignoreInconclusive(now, err)
	if h.wouldBeFloodedByEdges() != wasWithheld && !h.ready {
		m.addressPublished = false
	}
	switch {
	case h.recordResult(now, err):
		m.cancelPendingProbes()
		m.publishReadiness(err)
	case pathMissing: // /health may not exist. The monitor keeps trying it, but the edges are told not to probe.
		m.fleet.updateReplica(m.workload, m.replica, func(status *wire.LocalReplica) {
			m.fillAddress(status)
			status.ReadinessProbe = nil
		})
	default:
		m.publishAddress()
		m.reportStartProblem(now, err)
	}
	if m.processDone != nil && h.isTimedOut(now) {
		m.cancelPendingProbes() // they would count as open connections
		if !m.mayBeTooBusy(now) {
			return 0, true
		}
		return h.check.Period, false
	}
	if errors.Is(err, errNotListening) {
		if !m.publishedAsStarting && now.Sub(h.notReadySince) > startPublishDelay {
			m.fleet.updateReplica(m.workload, m.replica, func(*wire.LocalReplica) { m.publishedAsStarting = true })
		}
		return h.listenPollInterval(now), false
	}
	return h.probeInterval(now), false
}

// looksLikeAppPort reports whether a probe result suggests that the port is the one on which the application
// serves requests. A debugger's port responds with 400, and a database does not speak HTTP.
func looksLikeAppPort(err error) bool {
	var status *probe.StatusError
	return err == nil || (errors.As(err, &status) && status.Code != 400)
}

// rememberHealthPath caches for later starts whether the function serves /health.
func (m *monitor) rememberHealthPath(pathState string) {
	m.fleet.opts.DiscoveryCache.update(&m.workload.fn, func(entry *discoveryEntry) {
		entry.HealthPathState = pathState
		entry.IsSlow = m.health.isSlow
	})
}

// publishReadiness publishes that the replica is ready (err is nil), or the error that made it unready. For a
// ready replica, it also records the port in the discovery cache.
func (m *monitor) publishReadiness(err error) {
	m.fleet.updateReplica(m.workload, m.replica, func(status *wire.LocalReplica) {
		if m.port != 0 {
			m.fillAddress(status)
		}
		status.WasReady = m.health.wasEverReady
		status.State = wire.LocalReady
		status.SetCondition(function.Condition{})
		if !m.health.ready {
			status.State = wire.LocalNotReady
			status.SetCondition(function.Condition{Cause: probe.CauseOf(err), Detail: err.Error()})
		}
	})
	if err == nil && m.listeners != nil && m.portSelector.annotationPort == 0 && m.port != 0 {
		m.fleet.opts.DiscoveryCache.update(&m.workload.fn, func(entry *discoveryEntry) {
			entry.HardcodedPort = m.port
			if m.port == m.portSelector.envPort {
				entry.HardcodedPort = 0
			}
		})
	}
	if err == nil && m.listeners != nil && m.listeners.process != nil {
		m.listeners.process.RecordMembersSoon()
	}
}

// reportStartProblem publishes why a slow start is not finishing. It logs at most one problem per process,
// and none for a process that just takes a few seconds to listen.
func (m *monitor) reportStartProblem(now time.Time, err error) {
	problem := m.health.describeProblem(now, err)
	if errors.Is(err, errNotListening) && problem != "" {
		problem = m.diagnoseNoPort(now)
	}
	if problem == "" {
		return
	}
	// While it is still being determined whether the port speaks HTTP, there is no problem, and an earlier one is over.
	if evidence := m.health.protocolByPort[m.port]; evidence.mayBeNonHTTP() && !evidence.notHTTP {
		m.publishProblem("", "")
		return
	}
	if !m.startProblemLogged && (problem != problemNoPort || now.Sub(m.health.notReadySince) > slowStartThreshold) {
		m.startProblemLogged = true
		m.replica.loggedProblem = problem
		m.fleet.opts.Log.Warn("function is not ready yet", "replica", m.replica.name, "reason", problem)
	}
	m.publishProblem(probe.CauseOf(err), problem)
}

// publishProblem publishes a startup problem, or "" for none, if it has changed.
func (m *monitor) publishProblem(cause function.Cause, problem string) {
	if problem != m.lastProblem {
		m.lastProblem = problem
		m.fleet.updateReplica(m.workload, m.replica, func(status *wire.LocalReplica) {
			status.SetCondition(function.Condition{Cause: cause, Detail: problem})
		})
	}
}

// problemNoPort is the problem of a process that does not listen yet. Many need seconds for that, so it is
// logged only after slowStartThreshold.
const (
	problemNoPort      = "it is not listening on any port yet"
	slowStartThreshold = 10 * time.Second
)

// diagnoseNoPort explains to the user why the process has no address yet. It recomputes the explanation at
// most once a second. It returns "" if the process has opened the expected port since updateAddress looked.
func (m *monitor) diagnoseNoPort(now time.Time) string {
	if m.targetPortErr != nil {
		return m.targetPortErr.Error()
	}
	if now.Sub(m.diagnosedAt) < time.Second {
		return m.noPortDiagnosis
	}
	m.diagnosedAt = now
	m.noPortDiagnosis = problemNoPort
	// Accept a socket list up to a second old, and search all ports (0) and all processes (true).
	ownSockets, _, err := m.listeners.scan(time.Second, 0, true)
	if err != nil {
		return m.noPortDiagnosis
	}
	if _, ok := sockowner.FindListenerOnPort(m.portSelector.expectedPort(), ownSockets); ok {
		m.noPortDiagnosis = ""
		return m.noPortDiagnosis
	}
	var openPorts []string
	for _, s := range ownSockets {
		if s.Port == m.portSelector.expectedPort() {
			m.noPortDiagnosis = fmt.Sprintf(
				"it listens on port %d of %s, which SlimFaas does not connect to: make it listen on 127.0.0.1", s.Port, s.IP)
			return m.noPortDiagnosis
		}
		if port := fmt.Sprint(s.Port); !slices.Contains(openPorts, port) {
			openPorts = append(openPorts, port)
		}
	}
	conflict := m.fleet.detectConflict(&m.workload.fn, m.listeners.process.RecentOutput(), len(ownSockets) == 0)
	if conflict.heldBySameFunction && strings.HasPrefix(conflict.holderDescription, m.replica.name+" ") {
		// the holder is this replica, which opened the port just now
		return m.noPortDiagnosis
	}
	// Some programs, such as nodemon, keep running after a failed bind. If the port has become free and the
	// process still does not listen, report the earlier conflict, so that the process is restarted.
	if m.suspectedConflict.port != 0 && conflict.port == 0 && len(ownSockets) == 0 {
		m.conflict = m.suspectedConflict
	}
	m.suspectedConflict = conflict
	if conflict.port != 0 {
		m.noPortDiagnosis = conflict.String()
	} else if m.portSelector.annotationPort != 0 && len(openPorts) > 0 {
		m.noPortDiagnosis = fmt.Sprintf(
			"it listens on port %s, not on port %d as set in %s: correct or remove that annotation",
			strings.Join(openPorts, " and "), m.portSelector.annotationPort, function.AnnotationPort)
	}
	return m.noPortDiagnosis
}
