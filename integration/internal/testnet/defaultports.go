package testnet

import (
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// OccupyDefaultPorts listens on SlimFaas' default ports until the test ends, so that `slimfaas up` moves on to others.
// It would otherwise take 30021 beside a Kubernetes cluster with that NodePort, where the port can be bound but
// connections go to the cluster. Several tests can occupy the ports at once.
func OccupyDefaultPorts(t testing.TB) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		_ = c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return err
	}}
	for _, address := range []string{"127.0.0.1:30021", "127.0.0.1:30031"} {
		listener, err := config.Listen(t.Context(), "tcp", address)
		if err != nil {
			continue // the developer's own stack has the port, which has the same effect
		}
		t.Cleanup(func() { _ = listener.Close() })
		go closeConnections(listener)
	}
}

// closeConnections keeps a command that looks for an edge from waiting for a response.
func closeConnections(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_ = conn.Close()
	}
}
