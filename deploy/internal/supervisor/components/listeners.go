package components

import (
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// edgeListeners tells the edges' listening sockets from those of other programs. It reads only the edges' own file
// descriptors, and only when it is asked about a socket that it does not know as theirs.
type edgeListeners struct {
	mu      sync.Mutex   // guards the fields below
	getPIDs func() []int // of the running edges; nil until they are started
	known   map[sockowner.Socket]bool
}

func (l *edgeListeners) follow(getPIDs func() []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.getPIDs = getPIDs
}

// holdsPort reports whether an edge has one of those sockets that listen on port.
func (l *edgeListeners) holdsPort(port int, sockets []sockowner.Socket) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	isOnPort := func(s sockowner.Socket) bool { return s.Port == port }
	isKnownOnPort := func(s sockowner.Socket) bool { return isOnPort(s) && l.known[s] }
	switch {
	case l.getPIDs == nil || !slices.ContainsFunc(sockets, isOnPort):
		return false
	case slices.ContainsFunc(sockets, isKnownOnPort):
		return true
	}
	l.known = map[sockowner.Socket]bool{}
	for _, socket := range sockowner.SocketsHeldBy(l.getPIDs(), sockets) {
		l.known[socket] = true
	}
	return slices.ContainsFunc(sockets, isKnownOnPort)
}
