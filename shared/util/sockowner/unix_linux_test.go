package sockowner

import (
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
)

func TestUnixConnectionsHaveADirection(t *testing.T) {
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

	acceptedByClient, openedByClient := UnixConnections([]int{child.Process.Pid})
	if len(acceptedByClient) != 0 {
		t.Errorf("the client has accepted %v, want no connection", acceptedByClient)
	}
	if len(openedByClient) != 1 {
		t.Fatalf("the client has opened %v, want one connection", openedByClient)
	}
	if acceptedByServer, _ := UnixConnections([]int{os.Getpid()}); !slices.Contains(acceptedByServer, openedByClient[0]) {
		t.Errorf("the server has accepted %v, want the client's connection %d", acceptedByServer, openedByClient[0])
	}
}
