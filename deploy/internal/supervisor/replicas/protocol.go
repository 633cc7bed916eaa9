package replicas

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

const (
	// nonHTTPDetectionTime is how long a function may keep closing connections without a response before it
	// is considered not to speak HTTP/1.
	nonHTTPDetectionTime = 2 * time.Second
	// minConnectionLifetime is how long a connection to a port forwarder must stay open to show that the
	// function behind it listens. A forwarder closes the connection if it cannot reach its target.
	minConnectionLifetime = 250 * time.Millisecond
	// maxForwarderDialTime is how long a start waits for isDockerProxyDialing, which another program can also cause.
	maxForwarderDialTime = 5 * time.Second
)

var errForwarderDialing = errors.New("the network of its container is not up yet")

// protocolEvidence collects evidence on whether one port speaks HTTP/1. Callers pass in the current time.
//
// A probe that times out proves nothing: a development server may compile for a minute before its first
// response.
type protocolEvidence struct {
	spokeHTTP         bool      // an HTTP response was received; never reset by later errors
	notHTTP           bool      // once set, no more HTTP probes are sent to the port
	closingConnsSince time.Time // start of the current series of closed connections; zero if there is none
	retryAt           time.Time // no probe is sent before this time
	lastProbeErr      error
}

// record takes the result of an HTTP probe. isDirect is false if a port forwarder may have closed the
// connection.
func (evidence *protocolEvidence) record(now time.Time, err error, isDirect bool) {
	evidence.lastProbeErr = err
	var status *probe.StatusError
	switch {
	case evidence.spokeHTTP, err == nil, errors.As(err, &status):
		*evidence = protocolEvidence{spokeHTTP: true}
	case errors.Is(err, probe.ErrNotHTTP):
		evidence.notHTTP = true
	case errors.Is(err, probe.ErrClosed) && isDirect:
		if evidence.closingConnsSince.IsZero() {
			evidence.closingConnsSince = now
		}
		// Databases log each HTTP request as an error, so the delay between probes doubles each time.
		elapsed := now.Sub(evidence.closingConnsSince)
		evidence.notHTTP = elapsed >= nonHTTPDetectionTime
		// It is at least the shortest probe interval, and ends no later than nonHTTPDetectionTime does.
		evidence.retryAt = now.Add(min(max(elapsed, earlyStartupProbeInterval), nonHTTPDetectionTime-elapsed))
	default:
		evidence.closingConnsSince = time.Time{}
	}
}

// cachedError returns the last error if the port must not be sent HTTP now, and nil otherwise.
func (evidence protocolEvidence) cachedError(now time.Time) error {
	if evidence.notHTTP || now.Before(evidence.retryAt) {
		return evidence.lastProbeErr
	}
	return nil
}

// mayBeNonHTTP reports whether the port appears to speak another protocol.
func (evidence protocolEvidence) mayBeNonHTTP() bool {
	return evidence.notHTTP || !evidence.closingConnsSince.IsZero()
}

// forwarderPrefixes are prefixes of the names of programs that listen on behalf of a container or another machine.
// Rootless engines start them as descendants of the function's process.
var forwarderPrefixes = []string{
	"com.docker.", "conmon", "docker-proxy", "gvproxy", "kubectl", "passt", "pasta", "podman", "rootlesskit",
	"rootlessport",
	"slirp4netns", "vpnkit",
}

// servesDirectly reports whether the function itself, and not a port forwarder, accepts connections on port.
// It returns false if that is unknown. The monitor m tracks the address and readiness of one replica's
// process.
func (m *monitor) servesDirectly(port int) bool {
	// listeners tracks the process's listening sockets. It is nil if the user started the process.
	if m.listeners == nil {
		return false
	}
	isDirect, cached := m.servesDirectlyByPort[port]
	if cached {
		return isDirect
	}
	// The argument is the maximum age of a cached result.
	sockets, err := sockowner.ListListenersCached(earlyStartupProbeInterval)
	if err != nil {
		return false
	}
	i := slices.IndexFunc(sockets, func(s sockowner.Socket) bool {
		return s.Port == port && m.listeners.ownSocketIDs[s.ID]
	})
	if i < 0 {
		return false
	}
	isDirect = len(sockowner.SocketsHeldBy([]int{m.listeners.process.PID}, sockets[i:i+1])) > 0 &&
		!isForwarder(m.workload.fn.Command[0])
	if !isDirect {
		_, name := sockowner.FindOwner(sockets[i]) // slow (milliseconds), so it is tried last
		isDirect = !isForwarder(name)
	}
	if m.servesDirectlyByPort == nil {
		m.servesDirectlyByPort = map[int]bool{}
	}
	m.servesDirectlyByPort[port] = isDirect
	return isDirect
}

// isForwarder reports whether program, a name or path, is a known port forwarder.
func isForwarder(program string) bool {
	name := filepath.Base(program)
	return slices.ContainsFunc(forwarderPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// needsForwarderProbe reports whether a plain TCP readiness check would be unreliable, because the port
// belongs to a port forwarder, which accepts connections before the function listens.
func (m *monitor) needsForwarderProbe() bool {
	h := m.health
	onlyConnects := h.check.Path == "" && h.check.Port == 0 && !h.check.None
	return onlyConnects && !h.wasEverReady && m.listeners != nil && m.port != 0 && !m.servesDirectly(m.port)
}

// newForwarderProbe returns a probe that succeeds if the forwarder keeps a connection open, and not just because it is
// still trying to reach the function.
func (m *monitor) newForwarderProbe(now time.Time, host string, port int) func(context.Context) error {
	if m.firstForwarderProbeAt.IsZero() {
		m.firstForwarderProbeAt = now
	}
	mayBeDialing := now.Sub(m.firstForwarderProbeAt) < maxForwarderDialTime
	prober := m.prober()
	return func(ctx context.Context) error {
		if err := prober.ProbeIdleConnection(ctx, host, port, minConnectionLifetime); err != nil || !mayBeDialing {
			return err
		}
		if isDockerProxyDialing() {
			return errForwarderDialing
		}
		// Its dial may have been refused a moment ago. The next refusal would come at once.
		return prober.ProbeIdleConnection(ctx, host, port, earlyStartupProbeInterval)
	}
}

// isDockerProxyDialing reports whether a process of root has an unanswered dial to a private address. docker-proxy has
// one for 1 to 3 s while a container's network comes up. The result is false on systems other than Linux.
func isDockerProxyDialing() bool {
	const stateSynSent = 2
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	//nolint:staticcheck // it is read a few times for each start, which does not justify netlink
	table, _ := fs.NetTCP() // a missing table has no sockets
	for _, row := range table {
		if row.St == stateSynSent && row.UID == 0 && row.RemAddr.IsPrivate() {
			return true
		}
	}
	return false
}

// newProbe returns a function that runs the next health check against an address. It may be called from
// another goroutine.
func (m *monitor) newProbe(now time.Time, host string, port int) func(context.Context) error {
	if m.usesHealthCommand(now) {
		return m.newCommandProbe(now, port)
	}
	if m.needsForwarderProbe() {
		return m.newForwarderProbe(now, host, port)
	}
	check := m.health.nextCheck(now)
	if m.health.usesDefaultPath && check.Path != "" {
		return m.newDefaultPathProbe(host, port)
	}
	prober := m.prober()
	return func(ctx context.Context) error { return prober.Probe(ctx, host, port, &check) }
}

// recordProbe uses the result of an HTTP probe of the default /health path as evidence of the port's
// protocol. It ignores other probes.
func (m *monitor) recordProbe(startedAt time.Time, port int, err error) {
	h := m.health
	// A check with an empty Path only connects to the port.
	if !h.usesDefaultPath || h.nextCheck(startedAt).Path == "" {
		return
	}
	if errors.Is(err, errStillWaiting) {
		m.addressPublished = m.addressPublished && h.isSlow // publish again, without the check for the edges
		h.isSlow = true
	} else {
		h.lastHTTPProbeAt = startedAt
	}
	if err == nil {
		h.isPathUnproven = false
	}
	if h.wasEverReady {
		return
	}
	if h.protocolByPort == nil {
		h.protocolByPort = map[int]protocolEvidence{}
	}
	evidence := h.protocolByPort[port]
	seemedNonHTTP := evidence.mayBeNonHTTP()
	evidence.record(time.Now(), err, errors.Is(err, probe.ErrClosed) && m.servesDirectly(port))
	h.protocolByPort[port] = evidence
	if evidence.mayBeNonHTTP() != seemedNonHTTP {
		m.addressPublished = false // publish again, because edges must not probe a port that may not speak HTTP
	}
}

// useTCPCheckIfNotHTTP switches readiness to a TCP check, now and at later starts, if the function's port has
// turned out not to speak HTTP/1. It reports whether it switched.
func (m *monitor) useTCPCheckIfNotHTTP() bool {
	h := m.health
	if !h.usesDefaultPath || h.wasEverReady || !h.protocolByPort[m.port].notHTTP {
		return false
	}
	// The function's main port is the expected one ($PORT or the annotation SlimFaas/Port), or the hardcoded
	// one that it bound instead at an earlier start.
	if h.defaultPathWorkedBefore && m.port != m.portSelector.expectedPort() &&
		m.port != m.fleet.opts.DiscoveryCache.get(&m.workload.fn).HardcodedPort {
		return false // the function is known to serve HTTP, so this is an auxiliary port, such as a debugger's
	}
	m.fleet.opts.Log.Info("function does not speak HTTP/1; it is ready when its port is open",
		"fn", m.workload.fn.Name, "port", m.port)
	h.check, h.usesDefaultPath = tcpCheck(h.check), false
	m.portSelector.noHTTPProbe = true
	if m.port != m.portSelector.expectedPort() {
		// The function chose this port itself, so the port selector should prefer it from now on.
		m.portSelector.portAtLastStart = m.port
	}
	// Record in the discovery cache that later starts should not try /health.
	m.rememberHealthPath(healthPathAbsent)
	return true
}

// undoNonHTTPDetection is called before the monitor switches to another port. If the current port was found
// not to speak HTTP, it was only an auxiliary port, such as a debugger's. The function's discovery cache entry is
// then corrected, so that later starts wait for the HTTP port.
func (m *monitor) undoNonHTTPDetection() {
	if m.health.usesDefaultPath || !m.health.protocolByPort[m.port].notHTTP {
		return
	}
	m.fleet.opts.DiscoveryCache.update(&m.workload.fn, func(entry *discoveryEntry) {
		*entry = discoveryEntry{HealthPathState: healthPathPresent}
	})
}

// healthCheckForEdges returns the health check that the edges may run against the replica, or nil if they must wait for
// the monitor to declare it ready.
func (m *monitor) healthCheckForEdges() *function.Health {
	h := m.health
	if (h.usesDefaultPath && !h.wasEverReady && (!h.defaultPathWorkedBefore || h.protocolByPort[m.port].mayBeNonHTTP())) ||
		h.wouldBeFloodedByEdges() || m.needsForwarderProbe() || len(m.workload.fn.HealthCommand) > 0 {
		return nil
	}
	conf := h.check
	return &conf
}
