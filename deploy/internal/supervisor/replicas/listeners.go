package replicas

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
)

// listenerTracker finds the listening sockets of a process and its descendants.
type listenerTracker struct {
	process *process.Process
	own     map[uint64]bool           // by socket ID
	foreign map[uint64]*foreignSocket // sockets not found in the process tree so far, by ID
}

// foreignSocket is a listening socket outside the process tree.
type foreignSocket struct {
	since  time.Time // when it was first seen; zero if it cannot be a proxy for the process
	checks int       // how often the process tree was searched for it

	scannedAll bool // the last search covered all processes
}

const (
	// maxOwnerChecks is how often the process tree is searched for a socket. One search can miss a process
	// that is forked meanwhile.
	maxOwnerChecks = 3
	// proxySocketDelay is how long a foreign socket must listen before it is accepted as a proxy for the
	// process.
	proxySocketDelay = 250 * time.Millisecond
)

// maxClosedSockets is roughly how many closed sockets are remembered before they are pruned.
const maxClosedSockets = 100

// newListenerTracker must be called before the process starts, so that it can rule out the sockets that
// already listen. The tracker is usable even if it returns an error.
func newListenerTracker() (*listenerTracker, error) {
	e := &listenerTracker{own: map[uint64]bool{}, foreign: map[uint64]*foreignSocket{}}
	all, err := ports.ListeningCached(time.Millisecond)
	for _, s := range all {
		e.foreign[s.ID] = &foreignSocket{checks: maxOwnerChecks, scannedAll: true}
	}
	return e, err
}

// scan returns the listening sockets of the process tree, and all others. The socket list may be up to maxAge
// old. If port is not 0, only new sockets on that port are attributed. scanAll also finds processes that a
// system service started on behalf of the tree, and takes a few milliseconds.
func (l *listenerTracker) scan(maxAge time.Duration, port int, scanAll bool) (own, others []ports.Socket, err error) {
	all, err := ports.ListeningCached(maxAge)
	if err != nil {
		return nil, nil, err
	}
	var unchecked []ports.Socket
	for _, s := range all {
		other := l.foreign[s.ID]
		if !l.own[s.ID] && (port == 0 || port == s.Port) &&
			(other == nil || other.checks < maxOwnerChecks || scanAll && !other.scannedAll) {
			unchecked = append(unchecked, s)
		}
	}
	if len(unchecked) > 0 {
		held := ports.HeldBy([]int{l.process.PID}, unchecked)
		if len(held) < len(unchecked) { // usually the root process itself listens
			held = append(held, ports.HeldBy(l.process.TreePIDs(scanAll), unchecked)...)
		}
		for _, s := range unchecked {
			if slices.Contains(held, s) {
				l.own[s.ID] = true
				delete(l.foreign, s.ID)
				continue
			}
			if l.foreign[s.ID] == nil {
				l.foreign[s.ID] = &foreignSocket{since: time.Now()}
			}
			l.foreign[s.ID].checks++
			l.foreign[s.ID].scannedAll = scanAll
		}
	}
	if len(l.foreign) > 2*len(all)+maxClosedSockets {
		maps.DeleteFunc(l.foreign, func(id uint64, _ *foreignSocket) bool {
			return !slices.ContainsFunc(all, func(s ports.Socket) bool { return s.ID == id })
		})
	}
	for _, s := range all {
		if l.own[s.ID] {
			own = append(own, s)
		} else {
			others = append(others, s)
		}
	}
	return own, others, nil
}

// findProxySocket looks for a foreign socket that listens on behalf of the process. It must be on the port
// assigned to the process, be younger than the process, and not belong to another supervised process. With
// `docker run -p {port}:80` the engine listens, and some programs hide their open files.
func (l *listenerTracker) findProxySocket(port int, others []ports.Socket, now time.Time) (ports.Socket, bool) {
	for _, s := range others {
		other := l.foreign[s.ID]
		if s.Port != port || other == nil || other.since.IsZero() || now.Sub(other.since) < proxySocketDelay {
			continue
		}
		if pid, _ := ports.Owner(s); pid != 0 {
			if _, name := process.Origin(pid); name != "" {
				other.since = time.Time{} // rule it out permanently
				continue
			}
		}
		return s, true
	}
	return ports.Socket{}, false
}
