package sockowner

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Socket is a listening TCP socket on this machine.
type Socket struct {
	ID       uint64 // unique while this program runs
	IP       netip.Addr
	Port     int
	IPv6Only bool // IP is the IPv6 wildcard, and the socket does not accept IPv4
	UID      int  // the user who created it
	PID      int  // a process that holds it; 0 if the system does not report that (use SocketsHeldBy)
}

// listenerCache holds the last result of ListListeners, so that concurrent pollers share one query.
var listenerCache struct {
	sync.Mutex
	queriedAt time.Time
	sockets   []Socket
	err       error
}

// ListListenersCached is like ListListeners, but returns the previous result if it is younger than maxAge.
// The caller must not modify the slice.
func ListListenersCached(maxAge time.Duration) ([]Socket, error) {
	listenerCache.Lock()
	defer listenerCache.Unlock()
	if listenerCache.queriedAt.IsZero() || time.Since(listenerCache.queriedAt) >= maxAge {
		listenerCache.sockets, listenerCache.err = ListListeners()
		listenerCache.queriedAt = time.Now()
	}
	return listenerCache.sockets, listenerCache.err
}

// DialHost returns the address at which a local client can reach the socket.
func (s Socket) DialHost() string {
	switch ip := s.IP.Unmap(); {
	case !ip.IsUnspecified():
		return ip.String()
	case ip.Is6() && s.IPv6Only:
		return "::1"
	}
	return "127.0.0.1"
}

// IsDialable reports whether the proxy may forward requests to the socket's address. Link-local and multicast
// addresses belong to the machine's network, not to an application.
func (s Socket) IsDialable() bool { return !s.IP.IsLinkLocalUnicast() && !s.IP.IsMulticast() }

// SharesAddress reports whether two different sockets listen on the same address and port, as SO_REUSEPORT
// allows. A connection may then reach either.
func (s Socket) SharesAddress(other Socket) bool {
	return s.Port == other.Port && s.ID != other.ID && s.IP == other.IP
}

// FindListenerOnPort returns the socket in all that listens on a port, or false if no dialable one does.
// Among several, it prefers 127.0.0.1, then ::1, then any other address.
func FindListenerOnPort(port int, all []Socket) (Socket, bool) {
	rank := func(s Socket) int { return slices.Index([]string{"::1", "127.0.0.1"}, s.DialHost()) }
	all = slices.DeleteFunc(slices.Clone(all), func(s Socket) bool { return s.Port != port || !s.IsDialable() })
	if len(all) == 0 {
		return Socket{}, false
	}
	return slices.MaxFunc(all, func(a, b Socket) int { return cmp.Compare(rank(a), rank(b)) }), true
}
