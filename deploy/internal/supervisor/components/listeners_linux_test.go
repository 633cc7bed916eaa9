package components

import (
	"net"
	"os"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

func TestEdgeListenersAreReadOnceAndExcludeOtherPrograms(t *testing.T) {
	listen := func(address string) *net.TCPListener {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		return listener.(*net.TCPListener)
	}
	var listeners edgeListeners
	holds := func(listener net.Listener) bool {
		sockets, err := sockowner.ListListeners()
		if err != nil {
			t.Fatal(err)
		}
		return listeners.holdsPort(listener.Addr().(*net.TCPAddr).Port, sockets)
	}
	first, second := listen("127.0.0.1:0"), listen("127.0.0.1:0")
	if holds(first) {
		t.Error("holdsPort before the edges have started = true, want false")
	}

	edgePID, reads := os.Getpid(), 0 // this test plays the edge
	listeners.follow(func() []int {
		reads++
		return []int{edgePID}
	})
	if !holds(first) || !holds(second) {
		t.Error("holdsPort of an edge's port = false, want true")
	}
	if reads != 1 {
		t.Errorf("the edge's descriptors were read %d times for two ports, want 1", reads)
	}

	edgePID = os.Getppid() // from here on, this test plays another program, which takes the port
	first.Close()
	if holds(listen(first.Addr().String())) {
		t.Error("holdsPort after another program has taken the port = true, want false")
	}
}
