package ports

import (
	"net"
	"os"
	"os/exec"
	"testing"
)

func TestHasUnixConnectionKnowsTheDirection(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("unix", "") // the kernel picks an abstract name
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.DialUnix("unix", nil, listener.Addr().(*net.UnixAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	file, err := conn.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	child := exec.CommandContext(t.Context(), "sleep", "1000")
	child.Stdin = file
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() })

	client, server := []int{child.Process.Pid}, []int{os.Getpid()}
	if !HasUnixConnection(client, server) {
		t.Error("HasUnixConnection(client, server) = false, want true")
	}
	if HasUnixConnection(server, client) {
		t.Error("HasUnixConnection(server, client) = true, want false")
	}
}
