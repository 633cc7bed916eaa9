package replicas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type followed int

const (
	followEnded    followed = iota // the process is gone
	followStopped                  // told to stop
	followHopeless                 // not ready for too long
	followTaken                    // another program listens at its very address
)

// follower looks after one process of a replica, or after what somebody else runs for it: where it is called, and whether it is ready. Callers and
// edges hear of no address before the process listens there.
type follower struct {
	f *Fleet
	w *workload
	r *replica
	h *health

	host      string // where it is called
	port      int    // 0: nowhere yet
	reason    string // why there, for people
	published bool   // edges know it

	// Of a process of ours; nil for what somebody else runs.
	ears  *ears
	site  site
	ended <-chan struct{}

	begun     bool           // it was told that the process exists
	all       time.Time      // when to look at all that it listens on, and not only for the port where it is expected
	others    []ports.Socket // on which others listen
	asked     ports.Socket   // by the question under way, to find out whether it is the right one; zero: that is known
	taken     taken          // with followTaken
	wants     taken          // what it wants, as far as it has said, while it goes on
	looked    time.Time      // last look for what stands in the way, and what it found
	found     string
	complaint string // the last that was told
	logged    bool   // one was

	direct map[int]bool // cached results of servesDirectly
}

// quickStart is how long a process may take to listen before it is told that it exists. Most need no word of their own about that, and whoever waits
// for them hears of their address the sooner.
const quickStart = 50 * time.Millisecond

// looksAtOne is how often only the port is looked at on which a process is expected, before everything is that it listens on.
const looksAtOne = 5

// errNowhere: the process listens nowhere where it could be called.
var errNowhere = fmt.Errorf("it listens nowhere yet: %w", syscall.ECONNREFUSED)

// run until something ends it.
func (l *follower) run() followed {
	ctx, cancel := context.WithCancel(context.Background()) // ends with this function, which waits for its question
	var question sync.WaitGroup
	defer question.Wait()
	defer cancel()
	answers := make(chan error, 1)
	first := time.Duration(0)
	switch {
	case l.h.conf.None:
		l.h.ready, l.h.was = true, true
		l.tell(nil)
	case l.h.late:
		first = l.h.conf.Period
	}
	timer := time.NewTimer(first)
	defer timer.Stop()
	asking := false
	var probedAt time.Time
	var probedPort int
	for {
		var err error
		select {
		case <-l.r.stop:
			return followStopped
		case <-l.ended:
			return followEnded
		case <-timer.C:
			if asking {
				l.address()
				continue
			}
			var host string
			var port int
			now := time.Now()
			host, port, err = l.where(now)
			if port != 0 && l.h.guess {
				err = l.h.protocols[port].cachedError(now)
			}
			if port != 0 && err == nil && !l.enough(now) && l.taken.port == 0 {
				probedAt, probedPort = now, port
				ask := l.newProbe(now, host, port)
				question.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, l.h.conf.Timeout)
					defer cancel()
					answers <- ask(ctx)
				})
				asking = true
				timer.Reset(askEarly) // from then on edges ask, too
				continue
			}
		case err = <-answers:
			asking = false
			l.recordProbe(probedAt, probedPort, err)
		}
		if l.taken.port != 0 {
			return followTaken
		}
		pause, hopeless := l.take(time.Now(), err)
		if hopeless {
			return followHopeless
		}
		timer.Reset(pause)
	}
}

// enough says whether it is ready because it listens, so that it need not be asked.
func (l *follower) enough(now time.Time) bool {
	return l.h.conf.None || l.ears != nil && l.asked.Port == 0 && l.h.dueCheck(now).Path == "" && l.h.conf.Port == 0 && !l.needsHold()
}

// where looks where the process is called, and tells edges of it. The port is 0 where it listens nowhere.
func (l *follower) where(now time.Time) (host string, port int, err error) {
	l.asked = ports.Socket{}
	if l.ears == nil {
		return l.host, l.port, nil
	}
	pause := l.h.listenPause(now)
	if l.port == 0 && !l.h.late && now.Before(l.all) && !slices.ContainsFunc([]int{l.site.wanted(), l.site.before}, func(port int) bool { return port != 0 && ports.MayBeListening(port) }) {
		return "", 0, errNowhere
	}
	l.all = now.Add(looksAtOne * pause)
	expected := 0
	if l.port != 0 { // it may still open the port that it was given
		expected = l.site.wanted()
	}
	own, others, err := l.ears.sockets(pause/2, expected, l.port == 0 && now.Sub(l.h.since) > quietFor)
	if err != nil { // nobody can say, so whoever answers counts
		own, others = []ports.Socket{{IP: loopback, Port: l.site.wanted()}}, nil
	}
	l.others = others
	c := l.site.find(now, own)
	if c.at.Port == 0 {
		if at, ok := l.ears.lent(l.site.wanted(), others, now); ok {
			c = choice{at, true}
		}
	}
	switch {
	case c.at.Port == 0:
		l.port = 0
		return "", 0, errNowhere
	case !c.sure:
		l.asked = c.at
		return c.at.Host(), c.at.Port, nil
	}
	return l.moves(c.at)
}

// moves makes a socket the one that is called.
func (l *follower) moves(to ports.Socket) (host string, port int, err error) {
	host, port = to.Host(), to.Port
	if host == l.host && port == l.port {
		return host, port, nil
	}
	if i := slices.IndexFunc(l.others, to.SharesAddress); i >= 0 {
		if t := l.f.owner(&l.w.f, l.others[i]); !t.same {
			l.taken = t
			return "", 0, errNowhere
		}
	}
	l.retractOtherProtocol()
	l.host, l.port, l.reason, l.published = host, port, "", false
	if l.ears != nil && l.site.said == 0 && port != l.site.given {
		l.reason = fmt.Sprintf("it listens there, and not on %d, the port in PORT", l.site.given)
		if port != l.site.before {
			l.f.o.Log.Info("a function is called where it listens, which is not the port in PORT", "fn", l.w.f.Name, "port", port)
		}
		l.site.before = port
	}
	return host, port, nil
}

// address tells edges where it is called, and what they may ask there, if they do not know.
func (l *follower) address() {
	if !l.published && l.port != 0 {
		l.f.change(l.w, l.r, l.states)
	}
}

// states where it is called.
func (l *follower) states(published *wire.LocalReplica) {
	l.published = true
	published.Host, published.Port, published.PortReason, published.Health = l.host, l.port, l.reason, l.edgeProbe()
}

// take an answer, or that there is nobody to ask. It says when to look again, and whether that is no use.
func (l *follower) take(now time.Time, err error) (pause time.Duration, hopeless bool) {
	h := l.h
	if h.conf.None {
		l.address()
		if l.port == 0 {
			return h.listenPause(now), false
		}
		return h.conf.Period, false
	}
	if at := l.asked; at.Port != 0 && !errors.Is(err, errNowhere) {
		if !speaks(err) {
			l.site.turn++
			return askEarly, false
		}
		l.asked = ports.Socket{}
		if _, _, err := l.moves(at); err != nil {
			return askEarly, false
		}
	}
	if l.acceptOtherProtocol() {
		err = nil
	}
	if !h.was && l.port == l.site.before && !speaks(err) { // what was right at the last start need not be so now
		l.site.before = 0
	}
	absent := h.guess && h.opened.IsZero() && probe.Missing(err)
	switch guessed := h.guess; {
	case h.giveUp(now, err):
		l.f.o.Log.Info("a function has no /health: from now on it is ready when its port is open", "fn", l.w.f.Name)
		l.learn(noHealth)
		err = nil
	case err == nil && guessed && !h.was:
		l.learn(hasHealth)
	}
	switch {
	case h.answer(now, err):
		l.tell(err)
	case absent: // one who asks is enough, so edges do not
		l.f.change(l.w, l.r, func(published *wire.LocalReplica) { l.states(published); published.Health = nil })
	default:
		l.address()
		l.complain(now, err)
	}
	if l.ended != nil && h.hopeless(now) {
		if l.port == 0 || !ports.HasConnections(l.port) {
			return 0, true
		}
		return h.conf.Period, false
	}
	if errors.Is(err, errNowhere) {
		if !l.begun && now.Sub(h.since) > quickStart {
			l.f.change(l.w, l.r, func(*wire.LocalReplica) { l.begun = true })
		}
		return h.listenPause(now), false
	}
	return h.pause(now), false
}

// speaks says whether an answer shows that its port is one for callers. A debugger answers a question for a path with 400, and databases nothing.
func speaks(err error) bool {
	var status *probe.StatusError
	return err == nil || errors.As(err, &status) && status.Code != 400
}

// learn remembers for the next starts whether the function has a /health.
func (l *follower) learn(health string) {
	l.f.o.Habits.learn(&l.w.f, func(h *habit) { h.Health = health })
}

// tell edges that it is ready, or why it is not any more.
func (l *follower) tell(err error) {
	l.f.change(l.w, l.r, func(published *wire.LocalReplica) {
		if l.port != 0 {
			l.states(published)
		}
		published.WasReady = l.h.was
		published.State, published.Detail = wire.LocalReady, ""
		if !l.h.ready {
			published.State, published.Detail = wire.LocalNotReady, err.Error()
		}
	})
	if err == nil && l.ears != nil && l.site.said == 0 && l.port != 0 {
		l.f.o.Habits.learn(&l.w.f, func(h *habit) {
			h.Port = l.port
			if l.port == l.site.given {
				h.Port = 0
			}
		})
	}
}

// complain tells people what stands in the way of a start that takes long. The log has it once, and has nothing of a program that only takes its time.
func (l *follower) complain(now time.Time, err error) {
	text := l.h.complaint(now, err)
	if errors.Is(err, errNowhere) && text != "" {
		text = l.nowhere(now)
	}
	if g := l.h.protocols[l.port]; text == "" || g.suspect() && !g.notHTTP { // the guess is about to end
		return
	}
	if !l.logged && (text != noPort || now.Sub(l.h.since) > takesLong) {
		l.logged, l.r.logged = true, text
		l.f.o.Log.Warn("a function is not ready yet", "replica", l.r.name, "reason", text)
	}
	if text != l.complaint {
		l.complaint = text
		l.f.change(l.w, l.r, func(published *wire.LocalReplica) { published.Detail = text })
	}
}

// noPort is said of a process that has opened none. Many need seconds for that, and some never do: from takesLong on the log has it.
const (
	noPort    = "it listens on no port yet"
	takesLong = 10 * time.Second
)

// nowhere says why a process is not called yet, for people. It looks once a second.
func (l *follower) nowhere(now time.Time) string {
	if now.Sub(l.looked) < time.Second {
		return l.found
	}
	l.looked, l.found = now, noPort
	own, _, err := l.ears.sockets(time.Second, 0, true)
	if err != nil {
		return l.found
	}
	var open []string
	for _, s := range own {
		if port := fmt.Sprint(s.Port); !slices.Contains(open, port) {
			open = append(open, port)
		}
	}
	t := l.f.inTheWay(&l.w.f, l.ears.process.CurrentTail(), len(own) == 0)
	if t.same && strings.HasPrefix(t.by, l.r.name+" ") { // it has opened the port since its sockets were read
		return l.found
	}
	if l.wants.port != 0 && t.port == 0 && len(own) == 0 { // some wait for ever, as nodemon for a change of a file
		l.taken = l.wants
	}
	l.wants = t
	if t.port != 0 {
		l.found = t.String()
	} else if l.site.said != 0 && len(open) > 0 {
		l.found = fmt.Sprintf("it listens on %s, and not on %d, which %s names: write where it listens, or leave that out",
			strings.Join(open, " and "), l.site.said, function.AnnotationPort)
	}
	return l.found
}
