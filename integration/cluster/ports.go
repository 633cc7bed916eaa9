package cluster

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

// Tests use ports below the range from which a local stack picks its own. Otherwise a stack could take a port
// that another test has reserved but is not listening on yet.
const (
	lowestPort     = 11000
	firstStackPort = 20700
	// The kernel picks the ports of outgoing connections above this one.
	firstEphemeralPort = 32000
)

var (
	rangeMu       sync.Mutex
	rangeNext     = lowestPort + os.Getpid()%32*250
	reservedPorts = map[int]bool{} // ports of the tests that are still running
)

// FreeRange reserves n consecutive ports until the test ends, and returns the first. The ports have no
// listener and are not reserved by another test in this process.
func FreeRange(t testing.TB, n int) int {
	t.Helper()
	rangeMu.Lock()
	defer rangeMu.Unlock()
	lowest, limit := lowestPort, firstStackPort
	if n > (limit-lowestPort)/2 {
		// A test that needs this many ports runs alone. Leave some low ports for its edges.
		lowest, limit = lowestPort+500, firstEphemeralPort
	}
search:
	for range 30_000 {
		from := rangeNext
		if from < lowest || from+n > limit {
			from = lowest
		}
		for p := from; p < from+n; p++ {
			if reservedPorts[p] || !isPortFree(p) {
				rangeNext = p + 1
				continue search
			}
		}
		rangeNext = from + n
		reservePorts(t, from, n)
		return from
	}
	t.Fatalf("no %d consecutive free ports", n)
	return 0
}

func isPortFree(port int) bool {
	l, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err == nil {
		_ = l.Close()
	}
	return err == nil
}

// reservePorts marks n ports as taken until the test ends. The caller must hold rangeMu.
func reservePorts(t testing.TB, from, n int) {
	for p := from; p < from+n; p++ {
		reservedPorts[p] = true
	}
	t.Cleanup(func() {
		rangeMu.Lock()
		defer rangeMu.Unlock()
		for p := from; p < from+n; p++ {
			delete(reservedPorts, p)
		}
	})
}

// ExternalAddress returns a non-loopback IPv4 address of this machine, or "" if there is none. An edge treats
// a caller that connects through this address as external.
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
