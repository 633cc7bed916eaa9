package replicas

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// portSelector decides which of a process's sockets receives calls. Callers pass in the current time.
type portSelector struct {
	envPort         int  // the port passed to the process in $PORT
	annotationPort  int  // from the annotation SlimFaas/Port; 0 if not set
	portAtLastStart int  // the port that the function chose itself at its last start; 0 if unknown
	healthPort      int  // a separate port for health checks; 0 if none
	noHTTPProbe     bool // readiness is not checked over HTTP
	// protocolByPort is what probes of the default health path have shown so far.
	protocolByPort map[int]protocolEvidence

	socketsChangedAt time.Time // when lastSockets last changed
	lastSockets      []sockowner.Socket
	candidateIndex   int // which of several ports to probe next; the caller increments it to skip a port
}

// socketStabilityDelay is how long the sockets of a process that ignores PORT must stay unchanged before one is probed.
// It may still be opening others.
const socketStabilityDelay = 100 * time.Millisecond

// portChoice is the result of selectSocket. The zero value means that there is no suitable socket yet.
type portChoice struct {
	socket      sockowner.Socket
	isConfirmed bool // if false, the socket is only a candidate, which the caller must probe over HTTP
}

// selectSocket chooses among the listening sockets of the process. If the annotation names a port, only that
// port qualifies. Otherwise it prefers the port in $PORT, and then the port of the last start. Other ports
// are returned as candidates over successive calls: the first that responds to HTTP wins, or the oldest if
// none does within probingTimeout.
func (s *portSelector) selectSocket(now time.Time, ownSockets []sockowner.Socket) portChoice {
	if s.annotationPort != 0 {
		socket, ok := sockowner.FindListenerOnPort(s.annotationPort, ownSockets)
		return portChoice{socket, ok}
	}
	for _, port := range []int{s.envPort, s.portAtLastStart} {
		if socket, ok := sockowner.FindListenerOnPort(port, ownSockets); ok {
			return portChoice{socket, true}
		}
	}
	if !slices.Equal(ownSockets, s.lastSockets) {
		s.lastSockets = ownSockets
		s.socketsChangedAt = now
		s.candidateIndex = 0
	}
	var openPorts []int
	for _, socket := range ownSockets {
		// Link-local and multicast addresses are not dialable.
		if socket.IsDialable() && !slices.Contains(openPorts, socket.Port) {
			openPorts = append(openPorts, socket.Port)
		}
	}
	if len(openPorts) > 1 {
		openPorts = slices.DeleteFunc(openPorts, func(port int) bool { return port == s.healthPort })
	}
	if len(openPorts) == 0 || now.Sub(s.socketsChangedAt) < socketStabilityDelay {
		return portChoice{}
	}
	// On a busy machine, the timeout can pass before each port has been probed.
	probingTimedOut := s.candidateIndex >= len(openPorts) && now.Sub(s.socketsChangedAt) > s.probingTimeout(openPorts)
	port := openPorts[s.candidateIndex%len(openPorts)]
	if probingTimedOut {
		port = openPorts[0]
	}
	socket, _ := sockowner.FindListenerOnPort(port, ownSockets)
	return portChoice{socket, probingTimedOut || s.healthPort != 0 || s.noHTTPProbe}
}

// slowHTTPPortTimeout is how long a silent port may take to respond to HTTP if the oldest port has not done so.
const slowHTTPPortTimeout = 10 * time.Second

// probingTimeout returns how long openPorts are probed before the oldest is chosen.
func (s *portSelector) probingTimeout(openPorts []int) time.Duration {
	isSilent := func(port int) bool {
		evidence := s.protocolByPort[port]
		return !evidence.spokeHTTP && !evidence.mayBeNonHTTP()
	}
	oldestSpokeHTTP := s.protocolByPort[openPorts[0]].spokeHTTP
	if len(s.protocolByPort) > 0 && !oldestSpokeHTTP && slices.ContainsFunc(openPorts[1:], isSilent) {
		return slowHTTPPortTimeout
	}
	return tcpFallbackDelay
}

// expectedPort returns the port on which the process should listen.
func (s *portSelector) expectedPort() int { return cmp.Or(s.annotationPort, s.envPort) }
