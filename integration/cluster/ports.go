package cluster

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

// Tests use ports below the range from which the local supervisor (bin/local) picks ports for its processes.
// Otherwise the supervisor could take a port that a test has reserved but is not listening on yet.
const (
	lowestPort          = 11000
	firstSupervisorPort = 20700
	// The kernel picks the ports of outgoing connections above this one.
	firstEphemeralPort = 32000
)

var (
	portsMu sync.Mutex
	// The starting point depends on the pid, so that concurrent test binaries search different ports.
	nextCandidatePort = lowestPort + os.Getpid()%32*250
	reservedPorts     = map[int]bool{} // ports of the tests that are still running
)

// ReservePortRange reserves count consecutive ports until the test ends, and returns the first. The ports
// have no listener and are not reserved by another test in this process.
func ReservePortRange(t testing.TB, count int) int {
	t.Helper()
	portsMu.Lock()
	defer portsMu.Unlock()
	minPort, portLimit := lowestPort, firstSupervisorPort
	if count > (portLimit-lowestPort)/2 {
		// A test that needs this many ports runs alone, so it may use the supervisor's range too. The lowest
		// 500 ports are left for the smaller range that the same test reserves for its proxies (edges).
		minPort, portLimit = lowestPort+500, firstEphemeralPort
	}
search:
	for range 30_000 {
		firstPort := nextCandidatePort
		if firstPort < minPort || firstPort+count > portLimit {
			firstPort = minPort
		}
		for p := firstPort; p < firstPort+count; p++ {
			if reservedPorts[p] || !isPortFree(p) {
				nextCandidatePort = p + 1
				continue search
			}
		}
		nextCandidatePort = firstPort + count
		markPortsReserved(t, firstPort, count)
		return firstPort
	}
	t.Fatalf("no %d consecutive free ports", count)
	return 0
}

func isPortFree(port int) bool {
	l, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err == nil {
		_ = l.Close()
	}
	return err == nil
}

// markPortsReserved marks count ports as taken until the test ends. The caller must hold portsMu.
func markPortsReserved(t testing.TB, firstPort, count int) {
	for p := firstPort; p < firstPort+count; p++ {
		reservedPorts[p] = true
	}
	t.Cleanup(func() {
		portsMu.Lock()
		defer portsMu.Unlock()
		for p := firstPort; p < firstPort+count; p++ {
			delete(reservedPorts, p)
		}
	})
}

// ExternalAddress returns a non-loopback IPv4 address of this machine, or "" if there is none. SlimFaas
// treats a caller that connects through this address as coming from outside the installation, and so denies
// it access to private functions.
func ExternalAddress(t testing.TB) string {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addresses {
		if ip, ok := a.(*net.IPNet); ok && ip.IP.To4() != nil && !ip.IP.IsLoopback() && !ip.IP.IsLinkLocalUnicast() {
			return ip.IP.String()
		}
	}
	return ""
}
