package replicas

import (
	"errors"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

func TestFailedScanKeepsDetectedAddress(t *testing.T) {
	t.Parallel()
	failScan := func(time.Duration) ([]ports.Socket, error) { return nil, errors.New("lsof timed out") }
	m := &monitor{
		workload:     &workload{},
		health:       &healthState{},
		listeners:    &listenerTracker{listSockets: failScan},
		portSelector: portSelector{envPort: 31000},
		host:         "::1",
		port:         3000,
	}
	if host, port, err := m.findAddress(time.Now()); host != "::1" || port != 3000 || err != nil {
		t.Errorf("got %s, %d, %v; want the detected address ::1, 3000", host, port, err)
	}
}
