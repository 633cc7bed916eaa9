package cluster

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

const (
	lowestPort = 11000
	// From this port up, others listen without a reservation, and could take a port that a test has reserved but is
	// not listening on: the unit tests of the deploy module use fixed ports up to 19999, and the local supervisor
	// (bin/local) picks its processes' ports from 20700.
	firstUnreservedPort = 19000
	// The kernel picks the ports of outgoing connections above this one.
	firstEphemeralPort = 32000
)

var (
	portsMu sync.Mutex
	// The starting point depends on the pid, so that concurrent test binaries search different ports.
	nextCandidatePort = lowestPort + os.Getpid()%32*250
)

// ReservePortRange reserves count consecutive ports until the test ends, and returns the first. The ports
// have no listener and are not reserved by another test, in this process or any other.
func ReservePortRange(t testing.TB, count int) int {
	t.Helper()
	portsMu.Lock()
	defer portsMu.Unlock()
	minPort, portLimit := lowestPort, firstUnreservedPort
	if count > (portLimit-lowestPort)/2 {
		// A test that needs this many ports runs alone, so it may use the higher ports too. The lowest
		// 500 ports are left for the smaller range that the same test reserves for its proxies (edges).
		minPort = lowestPort + 500
		portLimit = firstEphemeralPort
	}
	for range 30_000 {
		firstPort := nextCandidatePort
		if firstPort < minPort || firstPort+count > portLimit {
			firstPort = minPort
		}
		locked, unlock := lockPorts(firstPort, count)
		if locked == count {
			t.Cleanup(unlock)
			nextCandidatePort = firstPort + count
			return firstPort
		}
		unlock()
		nextCandidatePort = firstPort + locked + 1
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

// lockPorts locks up to count consecutive TCP ports, and stops at the first that is locked or in use. The lock of a
// port is a UDP socket with the same number, which other processes see and which does not outlive this one.
func lockPorts(firstPort, count int) (locked int, unlock func()) {
	var locks []*net.UDPConn
	for ; locked < count; locked++ {
		lock, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: firstPort + locked})
		if err != nil {
			break
		}
		locks = append(locks, lock)
		if !isPortFree(firstPort + locked) {
			break
		}
	}
	return locked, func() {
		for _, lock := range locks {
			_ = lock.Close()
		}
	}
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
