package sockowner

import (
	"errors"
	"net"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The reported host must be an address on which the socket really accepts connections.
func TestListListenersReportsDialableAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ network, address, wantDialHost string }{
		{"tcp4", "127.0.0.1", "127.0.0.1"},
		{"tcp4", "127.0.0.3", "127.0.0.3"},
		{"tcp4", "0.0.0.0", "127.0.0.1"},
		{"tcp", "[::]", "127.0.0.1"},
		{"tcp6", "[::]", "::1"},
		{"tcp6", "[::1]", "::1"},
	} {
		// With port 0, another program could have the same port on another address.
		_, freePort, _ := net.SplitHostPort(testkit.FreeAddresses(t, 1)[0])
		l, err := net.Listen(c.network, c.address+":"+freePort)
		if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.EAFNOSUPPORT) {
			t.Logf("%s: this machine has no such address", c.address)
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		port := l.Addr().(*net.TCPAddr).Port
		sockets, err := ListListeners()
		if err != nil {
			t.Fatal(err)
		}
		socket, ok := FindListenerOnPort(port, sockets)
		if !ok || socket.DialHost() != c.wantDialHost || socket.UID != os.Getuid() {
			t.Errorf("%s %s: found %v, %+v at %s", c.network, c.address, ok, socket, socket.DialHost())
		}
		if MayBeListening(port) != (c.wantDialHost == "127.0.0.1") {
			t.Errorf("%s %s: open at 127.0.0.1: %v", c.network, c.address, MayBeListening(port))
		}
		if ownSockets := SocketsHeldBy([]int{os.Getpid()}, sockets); !slices.Contains(ownSockets, socket) {
			t.Errorf("%s: not among those of this program: %+v", c.address, ownSockets)
		}
		if pid, name := FindOwner(socket); pid != os.Getpid() || name == "" {
			t.Errorf("%s: owner is %s (%d), want this process", c.address, name, pid)
		}
		if !slices.ContainsFunc(mustListFromProc(t), func(s Socket) bool {
			return s.ID == socket.ID && s.IP == socket.IP && s.Port == port && s.UID == socket.UID
		}) {
			t.Errorf("%s: the tables in /proc do not have %+v", c.address, socket)
		}
	}
}

func mustListFromProc(t *testing.T) []Socket {
	t.Helper()
	sockets, err := listListenersFromProc()
	if err != nil {
		t.Fatal(err)
	}
	return sockets
}

func BenchmarkMayBeListening(b *testing.B) {
	for b.Loop() {
		MayBeListening(1)
	}
}

func BenchmarkListListeners(b *testing.B) {
	for name, list := range map[string]func() ([]Socket, error){
		"netlink": listListenersFromNetlink, "tables": listListenersFromProc,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := list(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
