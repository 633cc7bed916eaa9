package testkit

import (
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/memnet"
)

// The range of ports for tests. It lies below the ephemeral range, where an outgoing connection could take a
// port after it was chosen and before the test listens on it.
const firstPort, portCount = 10000, 9000

// portCounter selects the next port to try, modulo portCount. It starts at a multiplicative hash of the PID,
// so that concurrent test processes, whose PIDs are close, use distant ports.
var portCounter atomic.Uint32

func init() { portCounter.Store(uint32(os.Getpid()) * 2654435761) }

// FreeAddresses reserves n unused loopback addresses until the test ends. A process gets no address twice until
// it has used the whole range.
func FreeAddresses(t testing.TB, n int) []string {
	t.Helper()
	addresses := make([]string, 0, n)
	for range portCount {
		if len(addresses) == n {
			return addresses
		}
		port := firstPort + int(portCounter.Add(1)%portCount)
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		if memnet.Installed() != nil || reserveAddress(t, address) {
			addresses = append(addresses, address)
		}
	}
	t.Fatalf("no %d free ports", n)
	return nil
}

// reserveAddress reserves a TCP address, unless it has a listener or another test has reserved it. The reservation is
// a UDP socket with the same address, which tests in other processes see too.
func reserveAddress(t testing.TB, address string) bool {
	t.Helper()
	var config net.ListenConfig
	reservation, err := config.ListenPacket(t.Context(), "udp", address)
	if err != nil {
		return false
	}
	// A child process that was forked now would keep the trial listener open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	listener, err := config.Listen(t.Context(), "tcp", address)
	if err != nil {
		_ = reservation.Close()
		return false
	}
	_ = listener.Close()
	t.Cleanup(func() { _ = reservation.Close() })
	return true
}
