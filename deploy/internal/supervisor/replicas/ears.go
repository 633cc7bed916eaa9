package replicas

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
)

// ears hear on what a process, and all that it has started, listens.
type ears struct {
	process *process.Process
	own     map[uint64]bool      // sockets, by their id
	others  map[uint64]*stranger // that are none of its own, as far as was found
}

// stranger is a socket that belongs to somebody else.
type stranger struct {
	since time.Time // zero: it listened before the process began
	looks int       // how often its owner was looked for

	thorough bool // the last time
}

// Strangers are looked at this often: a process may be forked while the others are listed. lentAfter is how long one of them has to listen before
// it may stand for the process.
const (
	looksAtStranger = 3
	lentAfter       = 250 * time.Millisecond
)

// mostClosed is how many sockets may be remembered that nobody listens on any more.
const mostClosed = 100

// newEars begins before the process: what listens then is not its own.
func newEars() (*ears, error) {
	e := &ears{own: map[uint64]bool{}, others: map[uint64]*stranger{}}
	all, err := ports.ListeningCached(time.Millisecond)
	for _, s := range all {
		e.others[s.ID] = &stranger{looks: looksAtStranger, thorough: true}
	}
	return e, err
}

// sockets are those of the process, and those of others. What was found less than age ago may be told again. With a port, new sockets are looked at
// only if they are on that one. thorough also finds what a service of the system has started for the process, and takes some milliseconds.
func (e *ears) sockets(age time.Duration, port int, thorough bool) (own, others []ports.Socket, err error) {
	all, err := ports.ListeningCached(age)
	if err != nil {
		return nil, nil, err
	}
	var fresh []ports.Socket
	for _, s := range all {
		other := e.others[s.ID]
		if !e.own[s.ID] && (port == 0 || port == s.Port) && (other == nil || other.looks < looksAtStranger || thorough && !other.thorough) {
			fresh = append(fresh, s)
		}
	}
	if len(fresh) > 0 {
		held := ports.HeldBy([]int{e.process.PID}, fresh)
		if len(held) < len(fresh) { // most listen themselves
			held = append(held, ports.HeldBy(e.process.TreePIDs(thorough), fresh)...)
		}
		for _, s := range fresh {
			if slices.Contains(held, s) {
				e.own[s.ID] = true
				delete(e.others, s.ID)
				continue
			}
			if e.others[s.ID] == nil {
				e.others[s.ID] = &stranger{since: time.Now()}
			}
			e.others[s.ID].looks++
			e.others[s.ID].thorough = thorough
		}
	}
	if len(e.others) > 2*len(all)+mostClosed {
		maps.DeleteFunc(e.others, func(id uint64, _ *stranger) bool {
			return !slices.ContainsFunc(all, func(s ports.Socket) bool { return s.ID == id })
		})
	}
	for _, s := range all {
		if e.own[s.ID] {
			own = append(own, s)
		} else {
			others = append(others, s)
		}
	}
	return own, others, nil
}

// lent finds a socket that stands for the process: it listens at a port that the process was given, since then, and nobody can tell that it belongs to
// anything else. `docker run -p {port}:80` has the engine listen, and some programs let nobody see what they have open.
func (e *ears) lent(port int, others []ports.Socket, now time.Time) (ports.Socket, bool) {
	for _, s := range others {
		other := e.others[s.ID]
		if s.Port != port || other == nil || other.since.IsZero() || now.Sub(other.since) < lentAfter {
			continue
		}
		if pid, _ := ports.Owner(s); pid != 0 {
			if _, name := process.Origin(pid); name != "" {
				other.since = time.Time{} // no need to find that out again
				continue
			}
		}
		return s, true
	}
	return ports.Socket{}, false
}
