package replicas

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

func TestFailedScanKeepsDetectedAddress(t *testing.T) {
	t.Parallel()
	failScan := func(time.Duration) ([]sockowner.Socket, error) { return nil, errors.New("lsof timed out") }
	m := &monitor{
		workload:     &workload{},
		health:       &healthState{},
		listeners:    &listenerTracker{listSockets: failScan},
		portSelector: portSelector{envPort: 31000},
		host:         "::1",
		port:         3000,
	}
	if host, port, err := m.updateAddress(time.Now()); host != "::1" || port != 3000 || err != nil {
		t.Errorf("got %s, %d, %v; want the detected address ::1, 3000", host, port, err)
	}
}

// newSlowStartMonitor returns a monitor for a process that started five seconds ago, with SlimFaas/Port set to 8080.
// The process listens on *sockets, whose IDs must be 0.
func newSlowStartMonitor(t *testing.T, sockets *[]sockowner.Socket) *monitor {
	t.Helper()
	fixture := newFixture(t, nil)
	m := fixture.fleet.newMonitor(fixture.fleet.workloads[fixture.functionName], &replica{},
		time.Now().Add(-5*time.Second))
	m.portSelector = portSelector{envPort: 31000, annotationPort: 8080}
	m.listeners = &listenerTracker{
		listSockets:  func(time.Duration) ([]sockowner.Socket, error) { return *sockets, nil },
		process:      &process.Process{},
		ownSocketIDs: map[uint64]bool{0: true},
	}
	return m
}

func TestDiagnosisOfPortThatOpensAfterTheScan(t *testing.T) {
	t.Parallel()
	for socket, want := range map[sockowner.Socket]string{
		{IP: loopback, Port: 8080}: "",
		{IP: loopback, Port: 3000}: "it listens on port 3000, not on port 8080 as set in SlimFaas/Port: " +
			"correct or remove that annotation",
		{IP: netip.MustParseAddr("fe80::1"), Port: 8080}: "it listens on port 8080 of fe80::1, " +
			"which SlimFaas does not connect to: make it listen on 127.0.0.1",
	} {
		var sockets []sockowner.Socket
		m := newSlowStartMonitor(t, &sockets)
		_, _, err := m.updateAddress(time.Now())
		sockets = append(sockets, socket)
		m.handleResult(time.Now(), err)
		if got := m.replica.status.Detail; got != want {
			t.Errorf("%+v: got %q, want %q", socket, got, want)
		}
	}
}

func TestPortProblemIsClearedDuringProtocolDetection(t *testing.T) {
	t.Parallel()
	m := newSlowStartMonitor(t, new([]sockowner.Socket))
	m.handleResult(time.Now(), errNotListening)
	if got := m.replica.status.Detail; got != problemNoPort {
		t.Fatalf("before the port is open: got %q, want %q", got, problemNoPort)
	}
	m.port = 8080
	m.health.protocolByPort = map[int]protocolEvidence{m.port: {closingConnsSince: time.Now()}}
	m.handleResult(time.Now(), probe.ErrClosed)
	if got := m.replica.status.Detail; got != "" {
		t.Errorf("the port is open, but the problem is still %q", got)
	}
}
