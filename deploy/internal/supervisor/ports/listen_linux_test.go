package ports

import (
	"errors"
	"net"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// TestWhatListensIsSeenWithItsAddress: at each of them the socket has to be called at the address that is told, for nobody else answers there.
func TestWhatListensIsSeenWithItsAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ network, address, host string }{
		{"tcp4", "127.0.0.1:0", "127.0.0.1"},
		{"tcp4", "127.0.0.3:0", "127.0.0.3"},
		{"tcp4", "0.0.0.0:0", "127.0.0.1"},
		{"tcp", "[::]:0", "127.0.0.1"},
		{"tcp6", "[::]:0", "::1"},
		{"tcp6", "[::1]:0", "::1"},
	} {
		l, err := net.Listen(c.network, c.address)
		if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.EAFNOSUPPORT) {
			t.Logf("%s: this machine has no such address", c.address)
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		port := l.Addr().(*net.TCPAddr).Port
		all, err := Listening()
		if err != nil {
			t.Fatal(err)
		}
		at, ok := At(port, all)
		if !ok || at.Host() != c.host || at.UID != os.Getuid() {
			t.Errorf("%s %s: found %v, %+v at %s", c.network, c.address, ok, at, at.Host())
		}
		if Open(port) != (c.host == "127.0.0.1") {
			t.Errorf("%s %s: open at 127.0.0.1: %v", c.network, c.address, Open(port))
		}
		if mine := HeldBy([]int{os.Getpid()}, all); !slices.Contains(mine, at) {
			t.Errorf("%s: not among those of this program: %+v", c.address, mine)
		}
		if pid, name := Owner(at); pid != os.Getpid() || name == "" {
			t.Errorf("%s is said to be of %s (%d)", c.address, name, pid)
		}
		if !slices.ContainsFunc(tables(t), func(s Socket) bool { return s.ID == at.ID && s.IP == at.IP && s.Port == port && s.UID == at.UID }) {
			t.Errorf("%s: the tables in /proc do not have %+v", c.address, at)
		}
	}
}

func tables(t *testing.T) []Socket {
	t.Helper()
	all, err := table()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func BenchmarkOpen(b *testing.B) {
	for b.Loop() {
		Open(1)
	}
}

func BenchmarkListening(b *testing.B) {
	for name, look := range map[string]func() ([]Socket, error){"asked": ask, "tables": table} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := look(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
