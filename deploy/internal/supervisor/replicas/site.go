package replicas

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// site is where one process is called. It has no clock: the time comes with what the process listens on.
type site struct {
	given  int  // the port in PORT
	said   int  // SlimFaas/Port; 0: nothing is said
	before int  // where the function was called at its last start, by its own choice; 0: that is not known
	health int  // another port that is asked for its health; 0: there is none
	mute   bool // nobody asks by HTTP whether it is ready

	since time.Time // of the last change of what it listens on
	seen  []ports.Socket
	turn  int // which of several ports is asked next
}

// settles is how long a process that listens elsewhere than on the port that it was given may go on opening ports, before one of them is asked.
const settles = 100 * time.Millisecond

// choice is what a site has found. The zero choice is that the process is not called yet.
type choice struct {
	at   ports.Socket
	sure bool // else an answer by HTTP has to say that it is the right one
}

// find chooses among the sockets of the process. What people say counts alone, then the port in PORT, then that of the last start. Of several others
// the first that answers by HTTP counts, and the first that was opened where none does.
func (s *site) find(now time.Time, own []ports.Socket) choice {
	if s.said != 0 {
		at, ok := ports.BestOnPort(s.said, own)
		return choice{at, ok}
	}
	for _, port := range []int{s.given, s.before} {
		if at, ok := ports.BestOnPort(port, own); ok {
			return choice{at, true}
		}
	}
	if !slices.Equal(own, s.seen) {
		s.seen, s.since, s.turn = own, now, 0
	}
	var open []int
	for _, socket := range own {
		if socket.IsDialable() && !slices.Contains(open, socket.Port) {
			open = append(open, socket.Port)
		}
	}
	if len(open) > 1 {
		open = slices.DeleteFunc(open, func(port int) bool { return port == s.health })
	}
	if len(open) == 0 || now.Sub(s.since) < settles {
		return choice{}
	}
	gaveUp := now.Sub(s.since) > pathless
	if gaveUp {
		s.turn = 0
	}
	at, _ := ports.BestOnPort(open[s.turn%len(open)], own)
	return choice{at, gaveUp || s.health != 0 || s.mute}
}

// wanted is the port at which the process is expected.
func (s *site) wanted() int { return cmp.Or(s.said, s.given) }
