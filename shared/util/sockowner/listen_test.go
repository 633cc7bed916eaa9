//go:build unix

package sockowner

import (
	"net"
	"testing"
)

func TestHasConnections(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	if HasConnections(port) {
		t.Error("reported a connection before any was made")
	}
	caller, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()
	if !HasConnections(port) {
		t.Error("a connection is not seen")
	}
}
