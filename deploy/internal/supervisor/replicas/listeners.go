package replicas

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// listenerTracker finds the listening sockets of a process and its descendants.
type listenerTracker struct {
	listSockets func(maxAge time.Duration) ([]sockowner.Socket, error) // sockowner.ListListenersCached, except in tests

	process        *process.Process
	ownSocketIDs   map[uint64]bool           // sockets (by sockowner.Socket.ID) that the process or a descendant has open
	foreignSockets map[uint64]*foreignSocket // sockets not found in the process tree so far, by ID
}

// foreignSocket is a listening socket that was not found in the process tree. It may belong to a port
// forwarder, which listens on behalf of the process.
type foreignSocket struct {
	// forwarderCandidateSince is when scan first found the socket. It is zero if the socket cannot be a
	// forwarder, because it is older than the process or belongs to another supervised process.
	forwarderCandidateSince time.Time
	ownerSearchCount        int // how many times the process tree was searched for the socket's owner

	searchedAllProcesses bool // the last search covered all processes of the machine
}

const (
	// maxOwnerSearches is how many times the process tree is searched for a socket. One search can miss a
	// process that is forked meanwhile.
	maxOwnerSearches = 3
	// forwarderSocketDelay is how long a foreign socket must listen before it is accepted as a port forwarder
	// that listens on behalf of the process, as Docker does for a container.
	forwarderSocketDelay = 250 * time.Millisecond
)

// maxClosedSockets is roughly how many closed sockets are remembered before they are pruned.
const maxClosedSockets = 100

// newListenerTracker must be called before the process starts, so that it can rule out the sockets that
// already listen. The tracker is usable even if it returns an error.
func newListenerTracker() (*listenerTracker, error) {
	tracker := &listenerTracker{
		listSockets:    sockowner.ListListenersCached,
		ownSocketIDs:   map[uint64]bool{},
		foreignSockets: map[uint64]*foreignSocket{},
	}
	// A cached list could lack a socket that was just opened, which would later pass as a forwarder of the process.
	sockets, err := tracker.listSockets(0)
	for _, s := range sockets {
		tracker.foreignSockets[s.ID] = &foreignSocket{ownerSearchCount: maxOwnerSearches, searchedAllProcesses: true}
	}
	return tracker, err
}

// scan returns the listening sockets of the process tree, and all others. The socket list may be up to maxAge
// old. If port is not 0, only sockets on that port are checked, so a new socket on another port is returned
// in others even if the tree owns it.
//
// With searchAllProcesses, the tree also includes processes that a system service started on its behalf, so
// their sockets are returned in own. That search takes a few milliseconds.
func (l *listenerTracker) scan(
	maxAge time.Duration, port int, searchAllProcesses bool,
) (own, others []sockowner.Socket, err error) {
	sockets, err := l.listSockets(maxAge)
	if err != nil {
		return nil, nil, err
	}
	var unchecked []sockowner.Socket
	for _, s := range sockets {
		foreign := l.foreignSockets[s.ID]
		if !l.ownSocketIDs[s.ID] && (port == 0 || port == s.Port) &&
			(foreign == nil || foreign.ownerSearchCount < maxOwnerSearches ||
				(searchAllProcesses && !foreign.searchedAllProcesses)) {
			unchecked = append(unchecked, s)
		}
	}
	if len(unchecked) > 0 {
		heldByTree := sockowner.SocketsHeldBy([]int{l.process.PID}, unchecked)
		if len(heldByTree) > 0 {
			// The wide search is left to the next scan, which is rarely needed. When many replicas start at once, it
			// would make the others overdue too.
			searchAllProcesses = false
		}
		if len(heldByTree) < len(unchecked) {
			// search the descendants only if needed: usually the root process itself listens
			pids := l.process.TreePIDs(searchAllProcesses)
			if held := sockowner.SocketsHeldBy(pids, unchecked); len(held) > 0 {
				l.process.RecordDescendants(pids) // so that the next supervisor finds the server if this one is killed
				heldByTree = append(heldByTree, held...)
			}
		}
		for _, s := range unchecked {
			if slices.Contains(heldByTree, s) {
				l.ownSocketIDs[s.ID] = true
				delete(l.foreignSockets, s.ID)
				continue
			}
			if l.foreignSockets[s.ID] == nil {
				l.foreignSockets[s.ID] = &foreignSocket{forwarderCandidateSince: time.Now()}
			}
			l.foreignSockets[s.ID].ownerSearchCount++
			l.foreignSockets[s.ID].searchedAllProcesses = searchAllProcesses
		}
	}
	if len(l.foreignSockets) > 2*len(sockets)+maxClosedSockets {
		maps.DeleteFunc(l.foreignSockets, func(id uint64, _ *foreignSocket) bool {
			return !slices.ContainsFunc(sockets, func(s sockowner.Socket) bool { return s.ID == id })
		})
	}
	for _, s := range sockets {
		if l.ownSocketIDs[s.ID] {
			own = append(own, s)
		} else {
			others = append(others, s)
		}
	}
	return own, others, nil
}

// selectForwarderSocket looks among others, the foreign sockets that scan returned, for one that listens on
// behalf of the process. It must be on the port assigned to the process, be younger than the process, and not
// belong to another process that SlimFaas started. A socket of such a process is ruled out for later calls too.
//
// Such a socket appears with `docker run -p {port}:80`, where the Docker engine listens. A program's own
// socket also looks foreign if the program does not let others inspect its open files.
func (l *listenerTracker) selectForwarderSocket(
	port int, others []sockowner.Socket, now time.Time,
) (sockowner.Socket, bool) {
	for _, s := range others {
		foreign := l.foreignSockets[s.ID]
		if s.Port != port || foreign == nil || foreign.forwarderCandidateSince.IsZero() ||
			now.Sub(foreign.forwarderCandidateSince) < forwarderSocketDelay {
			continue
		}
		if pid, _ := sockowner.FindOwner(s); pid != 0 && l.process.SeesLiveMark(pid) {
			foreign.forwarderCandidateSince = time.Time{} // another supervised process owns it, so it is no forwarder
			continue
		}
		return s, true
	}
	return sockowner.Socket{}, false
}
