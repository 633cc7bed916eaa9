package ports

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Socket is a TCP socket of this machine that listens.
type Socket struct {
	ID    uint64 // no other socket has it while this program runs
	IP    netip.Addr
	Port  int
	Only6 bool // IP is that of all addresses, and those of IPv4 are none of them
	UID   int  // of the user who made it
	PID   int  // of a process that holds it, where the system tells that at once; 0: HeldBy finds out
}

// recent is the last answer of Listening. One answer serves all who look at about the same time.
var recent struct {
	sync.Mutex
	at  time.Time
	all []Socket
	err error
}

// Recently is Listening, or its last answer if that is younger than age. Do not change it.
func Recently(age time.Duration) ([]Socket, error) {
	recent.Lock()
	defer recent.Unlock()
	if recent.at.IsZero() || time.Since(recent.at) >= age {
		recent.all, recent.err = Listening()
		recent.at = time.Now()
	}
	return recent.all, recent.err
}

// Host is the address at which a program of this machine reaches the socket.
func (s Socket) Host() string {
	switch ip := s.IP.Unmap(); {
	case !ip.IsUnspecified():
		return ip.String()
	case ip.Is6() && s.Only6:
		return "::1"
	}
	return "127.0.0.1"
}

// Callable says whether edges call such an address: those of a link belong to the machine's network and to no replica.
func (s Socket) Callable() bool { return !s.IP.IsLinkLocalUnicast() && !s.IP.IsMulticast() }

// Shares says whether connections to one of the two sockets may reach the other: some programs let others listen at their very address.
func (s Socket) Shares(other Socket) bool {
	return s.Port == other.Port && s.ID != other.ID && s.IP == other.IP
}

// At picks the socket of a port at which it is called: at 127.0.0.1, else at ::1, else at another address.
func At(port int, all []Socket) (Socket, bool) {
	rank := func(s Socket) int { return slices.Index([]string{"::1", "127.0.0.1"}, s.Host()) }
	all = slices.DeleteFunc(slices.Clone(all), func(s Socket) bool { return s.Port != port || !s.Callable() })
	if len(all) == 0 {
		return Socket{}, false
	}
	return slices.MaxFunc(all, func(a, b Socket) int { return cmp.Compare(rank(a), rank(b)) }), true
}
