package replicas

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// portSelector decides which of a process's sockets receives calls. It has no clock; callers pass the time.
type portSelector struct {
	assigned    int  // the port in PORT
	declared    int  // from the annotation SlimFaas/Port; 0 if not set
	previous    int  // the port that the function chose itself at its last start; 0 if unknown
	healthPort  int  // a separate port for health checks; 0 if none
	noHTTPProbe bool // readiness is not checked over HTTP

	changedAt      time.Time // when seen last changed
	seen           []ports.Socket
	candidateIndex int // which of several ports to probe next
}

// settleTime is how long the sockets of a process that ignores PORT must stay unchanged before one is probed.
// It may still be opening others.
const settleTime = 100 * time.Millisecond

// portChoice is the result of selectSocket. The zero value means that there is no suitable socket yet.
type portChoice struct {
	socket  ports.Socket
	certain bool // if false, an HTTP response must confirm the socket
}

// selectSocket chooses among the sockets of the process. If a port is declared, only that one qualifies.
// Otherwise it prefers the port in PORT, and then the port of the last start. Among other ports the first
// that responds to HTTP wins, or the oldest if none does.
func (s *portSelector) selectSocket(now time.Time, own []ports.Socket) portChoice {
	if s.declared != 0 {
		at, ok := ports.BestOnPort(s.declared, own)
		return portChoice{at, ok}
	}
	for _, port := range []int{s.assigned, s.previous} {
		if at, ok := ports.BestOnPort(port, own); ok {
			return portChoice{at, true}
		}
	}
	if !slices.Equal(own, s.seen) {
		s.seen, s.changedAt, s.candidateIndex = own, now, 0
	}
	var open []int
	for _, socket := range own {
		if socket.IsDialable() && !slices.Contains(open, socket.Port) {
			open = append(open, socket.Port)
		}
	}
	if len(open) > 1 {
		open = slices.DeleteFunc(open, func(port int) bool { return port == s.healthPort })
	}
	if len(open) == 0 || now.Sub(s.changedAt) < settleTime {
		return portChoice{}
	}
	gaveUp := now.Sub(s.changedAt) > missingPathTimeout
	if gaveUp {
		s.candidateIndex = 0
	}
	at, _ := ports.BestOnPort(open[s.candidateIndex%len(open)], own)
	return portChoice{at, gaveUp || s.healthPort != 0 || s.noHTTPProbe}
}

// expectedPort returns the port on which the process should listen.
func (s *portSelector) expectedPort() int { return cmp.Or(s.declared, s.assigned) }
