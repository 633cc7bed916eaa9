package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

const (
	// userHold is how long a call waits before it starts what somebody has just stopped: compose stops a container an instant before it
	// removes it, and fails when the container runs again.
	userHold = time.Second
	// wordWithin is how long the engine may take to say that a stop was asked for, after it has said that the container ended.
	wordWithin = 250 * time.Millisecond
	// podmanWithin is the same for Podman, where programs that have to be started first tell of a stop.
	podmanWithin = 2 * time.Second
	// replaceWithin is how long compose may take to put one container in another's place. What has its working name for longer was left so
	// by a compose that failed, and may be started.
	replaceWithin = time.Minute
)

// Function is the containers of one function. The zero value of every exported field is harmless.
type Function struct {
	// Pauses: it sleeps paused instead of stopped.
	Pauses bool
	// Hash of the settings that clones must have been made from.
	Hash string
	// Unclonable says why there can be no clones; empty: there can.
	Unclonable string
	// Idle is how long the function runs at least before a scaler puts it to sleep. It tells what was put to sleep from what finished
	// while nobody watched.
	Idle time.Duration
	// Podman: the engine is Podman, whose word comes later.
	Podman bool

	members map[string]*member
	slots   map[int]*slot // clones that are wanted and not there yet, by number
	short   bool          // more were asked for than there can be
}

// member is a container and what is known beyond the engine's words.
type member struct {
	Container
	want   bool      // it shall run
	ends   bool      // it is to stop, and not to be paused
	serves bool      // it has been ready once, in any life: it is a server
	place  time.Time // until then compose may be putting another in its place, or it in another's
	cause  Cause
	judge  time.Time // end of the last life that was judged

	// lingers delays the removal of a clone that stops along with the user's containers. `docker-compose down` may be
	// about to remove it, and fails if it disappears first.
	lingers bool

	busy    bool // an action is under way
	action  Kind
	since   time.Time // beginning of the action
	wanted  time.Time // when it became wanted again while it was being stopped
	hurried bool      // it was killed for that

	signal time.Time // engine's time of the last signal to end that somebody else sent
	died   time.Time // engine's time of the last event that told its end
	killed time.Time // engine's time of the last signal of which nobody says what it was
	tidied bool      // Podman has cleaned up after the last end

	pauses  int
	crashes int
	failed  int       // actions that failed in a row
	failure string    // of the last one
	next    time.Time // no action before
}

// ending says that this program is ending it at this moment: no call may go there, also if it is wanted again.
func (m *member) ending() bool {
	return m.busy && (m.action == Stop || m.action == Kill || m.action == Remove)
}

// slot is a clone to be.
type slot struct {
	busy    bool
	failed  int
	failure string
	next    time.Time
}

// Wanted is how many replicas there shall be.
func (f *Function) Wanted() int {
	n := len(f.slots)
	for _, m := range f.members {
		if m.want {
			n++
		}
	}
	return n
}

// Known says whether the container is one of the function's.
func (f *Function) Known(id string) bool { return f.members[id] != nil }

// Empty says that no container is left.
func (f *Function) Empty() bool { return len(f.members) == 0 }

// Orphaned says that the user's own containers are all gone: there is no function any more, only clones to remove.
func (f *Function) Orphaned() bool { return len(f.originals()) == 0 }

// StoppedByUser says that somebody stopped one of the function's containers and has not started it since.
func (f *Function) StoppedByUser() bool {
	return slices.ContainsFunc(f.originals(), func(m *member) bool { return !m.want && m.cause == User })
}

// Finished says that the function ended by itself and is to rest: all of its containers exited with 0.
func (f *Function) Finished() bool {
	originals := f.originals()
	return f.Wanted() == 0 && len(originals) > 0 &&
		!slices.ContainsFunc(originals, func(m *member) bool { return m.cause != Itself && m.cause != Presumed })
}

// Causes lists who ended containers that rest, by id, and which of the others are servers: what this package cannot learn again from the
// engine. Of stops by the user only those before the given time of the engine.
func (f *Function) Causes(before time.Time) map[string]Cause {
	causes := map[string]Cause{}
	for id, m := range f.members {
		switch {
		case m.Clone:
		case !m.want && (m.cause == Itself || m.cause == User && m.signal.Before(before)):
			causes[id] = m.cause
		case m.serves:
			causes[id] = Server
		}
	}
	return causes
}

// originals are the user's own containers in order; of two of one number the newer counts first.
func (f *Function) originals() []*member {
	return f.sorted(func(m *member) bool { return !m.Clone && m.Status != Removing })
}

// heir is the container that stands in the place of one that compose is replacing, or that it was meant to replace. nil: there is none, and
// the container still counts.
func (f *Function) heir(m *member) *member {
	if !m.Replacing || m.Clone {
		return nil
	}
	for _, other := range f.originals() {
		if other != m && !other.Replacing && other.Number == m.Number {
			return other
		}
	}
	return nil
}

func (f *Function) sorted(which func(*member) bool) []*member {
	var some []*member
	for _, m := range f.members {
		if which(m) {
			some = append(some, m)
		}
	}
	slices.SortFunc(some, func(a, b *member) int {
		if a.Clone != b.Clone {
			return cmp.Compare(btoi(a.Clone), btoi(b.Clone))
		}
		return cmp.Or(cmp.Compare(btoi(a.Replacing), btoi(b.Replacing)), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Name, b.Name))
	})
	return some
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Observe takes what the engine says of a container now. cause is who ended it, where that is remembered and the container is new
// here. whole says that this is a look at everything: no event will come to explain it.
func (f *Function) Observe(now time.Time, c Container, cause Cause, whole bool) {
	m := f.members[c.ID]
	if m == nil {
		f.meet(now, c, cause)
		return
	}
	old := m.Container
	m.serves = m.serves || c.Served
	over := c.ended() && !c.Ended.Equal(m.judge)
	// Somebody started it, and it ended before anybody looked.
	missed := over && !m.want && !m.busy && !whole && !c.Started.Equal(old.Started)
	if over && (m.want || missed) && !m.busy && !whole && !m.died.After(c.Started) {
		return // its events will tell who ended it, and bring another look
	}
	m.Container = c
	if c.Replacing && !old.Replacing {
		m.place = now.Add(replaceWithin)
	} else if !c.Replacing {
		m.place = time.Time{}
	}
	switch {
	case over:
		m.judge, m.want = c.Ended, m.want || missed
		f.judgeEnd(now, m, whole && !m.died.After(c.Started))
	case c.Status == Paused && old.Status != Paused:
		m.pauses++
		if m.want && !(m.busy && m.action == Pause) {
			m.want, m.cause = false, User
		}
	case c.up() && (!old.up() || !c.Started.Equal(old.Started)):
		if !m.want && !m.busy {
			m.want, m.next = true, time.Time{} // somebody started it
		}
		m.cause, m.failed, m.failure = Unknown, 0, ""
	}
}

// Asleep says that a container is stopped or paused, that this state is wanted, and that its last end is judged.
func (f *Function) Asleep(id string) bool {
	m := f.members[id]
	return m != nil && !m.want && !m.busy && (m.Status == Paused || m.ended() && m.Ended.Equal(m.judge))
}

// meet takes a container that was not known. What runs is what is wanted.
func (f *Function) meet(now time.Time, c Container, cause Cause) {
	m := &member{Container: c, want: c.up(), cause: cause, judge: c.Ended, serves: c.Served || cause == Server}
	if f.members == nil {
		f.members, f.slots = map[string]*member{}, map[int]*slot{}
	}
	f.members[c.ID] = m
	if c.Replacing {
		m.place = now.Add(replaceWithin)
	}
	switch {
	case c.Clone && f.slots[c.Number] != nil:
		delete(f.slots, c.Number)
		m.want = true
	case m.want:
		m.cause = Unknown
	case c.ended() && cause == Unknown && c.ExitCode == 0 && !c.Restarts && c.Ended.Sub(c.Started) < f.Idle:
		m.cause = Presumed
	}
}

// judgeEnd says who ended a container and what follows. unseen: no event told of it, because the engine or the connection to it was
// gone; then a server is to run again, as before.
func (f *Function) judgeEnd(now time.Time, m *member, unseen bool) {
	switch {
	case m.busy && m.action != Start && m.action != Unpause, !m.want:
		m.cause = Us
		if m.lingers {
			m.next = now.Add(userHold)
		}
	case m.signal.After(m.Started), m.killed.After(m.Started) && m.Ended.Sub(m.killed) < m.Grace:
		f.stoppedByUser(now, m)
	case m.ExitCode == 0 && !m.Restarts && !(unseen && m.Served):
		m.want, m.cause = false, Itself
	default:
		m.crashes = backoff.Crashes(m.crashes, m.Ended.Sub(m.Started))
		word := wordWithin
		if f.Podman {
			word = podmanWithin
		}
		// After the first crash, the container waits only for the engine's word that a user has stopped the container.
		m.cause, m.next = Crash, now.Add(max(word, backoff.Pause(m.crashes-1)))
	}
}

// Signalled notes that somebody else sent a container a signal that ends it, at the engine's time.
func (f *Function) Signalled(id string, at time.Time) {
	if m := f.members[id]; m != nil && !m.ending() {
		m.signal = at
	}
}

// Killed notes that somebody sent a container a signal, and that the engine, Podman, does not say which one. If the container
// ends soon, it was one to end.
func (f *Function) Killed(id string, at time.Time) {
	if m := f.members[id]; m != nil {
		m.killed = at
	}
}

// CleanedUp takes Podman's word that it has cleaned up after a container. It does so after each end, and once more for each
// stop that was asked for. Its event for the stop itself is mostly missing: it is written only if the stop ends before the
// first cleaning begins.
func (f *Function) CleanedUp(now time.Time, id string, at time.Time) {
	m := f.members[id]
	switch {
	case m == nil:
	case m.tidied:
		f.Stopped(now, id, at)
	default:
		m.tidied = true
	}
}

// Stopped takes the engine's word that it has carried out a stop, at its time. It comes after the end, and is all that is told where the
// container was between two starts. Our own stops are told in the same way.
func (f *Function) Stopped(now time.Time, id string, at time.Time) {
	m := f.members[id]
	if m == nil || m.ending() || m.cause == Us || at.Before(m.Started) {
		return
	}
	m.signal = at
	if m.cause == Crash || m.cause == Itself || m.cause == Presumed { // that was a guess
		f.stoppedByUser(now, m)
	}
}

// stoppedByUser lets a container rest that somebody has stopped. With the last of the user's own containers the clones go, too: compose
// shows them to nobody.
func (f *Function) stoppedByUser(now time.Time, m *member) {
	m.want, m.cause, m.next = false, User, now.Add(userHold)
	if m.Clone || slices.ContainsFunc(f.originals(), func(o *member) bool { return o.want }) {
		return
	}
	clear(f.slots)
	for _, c := range f.members {
		if c.Clone && c.want {
			c.want, c.cause, c.lingers = false, Us, true
		}
	}
}

// Died notes the event that told a container's end, at the engine's time.
func (f *Function) Died(id string, at time.Time) {
	if m := f.members[id]; m != nil {
		m.died, m.tidied = at, false
	}
}

// Interrupted takes that the connection to the engine was lost. An engine that ends stops every container first, and that looks as if
// the user did: what was stopped after the given time of the engine is wanted again.
func (f *Function) Interrupted(since time.Time) {
	for _, m := range f.members {
		if !m.want && m.cause == User && m.signal.After(since) {
			m.want, m.cause = true, Crash
		}
	}
}

// Resumed takes that the engine answers again: what failed meanwhile is tried anew at once.
func (f *Function) Resumed() {
	for _, m := range f.members {
		m.failed, m.failure, m.next = 0, "", time.Time{}
	}
	for _, s := range f.slots {
		s.failed, s.failure, s.next = 0, "", time.Time{}
	}
}

// Gone takes that a container does not exist any more.
func (f *Function) Gone(id string) { delete(f.members, id) }

// Scale sets how many replicas there shall be. Those named in victims go first, then clones, then the user's own from the last one on;
// the user's own come back first.
func (f *Function) Scale(now time.Time, n int, victims []string) {
	f.short = false
	for surplus := f.Wanted() - n; surplus > 0; surplus-- {
		f.drop(victims)
	}
	for missing := n - f.Wanted(); missing > 0; missing-- {
		if !f.add(now) {
			f.short = true
			return
		}
	}
}

// End lets those that do not run any more stop, where they would be paused.
func (f *Function) End() {
	for _, m := range f.members {
		m.ends = !m.want
	}
}

// Accompany follows a look at one of the user's own containers, before which so many replicas were wanted. A function that its user has
// started gets as many replicas as a wake gives it. Where they are there already, a further container of the user's takes the place of a clone
// at its first start.
func (f *Function) Accompany(now time.Time, before, atStart int, first bool) {
	wanted, clones := f.Wanted(), len(f.slots)+len(f.sorted(func(m *member) bool { return m.want && m.Clone }))
	switch {
	case wanted <= before:
	case before == 0 && wanted < atStart:
		f.Scale(now, atStart, nil)
	case first && wanted > atStart && clones > 0:
		f.Scale(now, wanted-1, nil)
	}
}

func (f *Function) drop(victims []string) {
	if len(f.slots) > 0 {
		delete(f.slots, slices.Max(slices.Collect(maps.Keys(f.slots))))
		return
	}
	wanted := f.sorted(func(m *member) bool { return m.want })
	out := wanted[len(wanted)-1]
	for _, m := range wanted {
		if slices.Contains(victims, m.Name) {
			out = m
			break
		}
	}
	out.want, out.cause, out.crashes = false, Us, 0
}

func (f *Function) add(now time.Time) bool {
	for _, m := range f.originals() {
		if m.want || m.cause == Itself || f.heir(m) != nil {
			continue
		}
		if now.Before(m.place) {
			return false // there will be another in a moment, or this one again
		}
		m.want, m.ends, m.wanted, m.hurried = true, false, now, false
		return true
	}
	if f.Unclonable != "" || f.Orphaned() || f.Finished() {
		return false
	}
	f.slots[f.free()] = &slot{}
	return true
}

// free is the lowest number that no container and no clone to be has, 2 or higher: a clone is the second replica at least.
func (f *Function) free() int {
	for n := 2; ; n++ {
		taken := f.slots[n] != nil
		for _, m := range f.members {
			taken = taken || m.Number == n
		}
		if !taken {
			return n
		}
	}
}

// Phase of a replica.
type Phase int

// Phases of replicas.
const (
	Waiting Phase = iota // wanted, and does not run yet
	Up
	Leaving // runs, and is being ended
	Short   // wanted, and there cannot be one
)

// Replica is one replica as it is to be told.
type Replica struct {
	ID   string // of the container; empty: there is none yet
	Name string
	// Life counts how often it was seen paused: the engine does not call what follows another life.
	Life   int
	Phase  Phase
	Detail string // why it does not run, for people
}

// Replicas lists what runs or shall run, in order.
func (f *Function) Replicas() []Replica {
	var all []Replica
	for _, m := range f.sorted(func(m *member) bool { return m.want || m.up() }) {
		r := Replica{ID: m.ID, Name: m.Name, Life: m.pauses}
		switch {
		case m.up() && m.want && m.Status == Running && !m.signal.After(m.Started) && !m.ending():
			r.Phase = Up
		case m.up() && (!m.want || m.Status == Running):
			r.Phase = Leaving
		default:
			r.Phase, r.Detail = Waiting, m.why()
		}
		all = append(all, r)
	}
	for _, n := range slices.Sorted(maps.Keys(f.slots)) {
		all = append(all, Replica{Name: f.CloneName(n), Phase: Waiting, Detail: f.slots[n].failure})
	}
	if f.short && f.Wanted() > 0 {
		all = append(all, Replica{Name: f.CloneName(f.free()), Phase: Short, Detail: f.Unclonable})
	}
	return all
}

// CloneName is the name of a clone: that of the first of the user's own containers, and the number.
func (f *Function) CloneName(number int) string {
	if originals := f.originals(); len(originals) > 0 {
		return fmt.Sprintf("%s-%d", originals[0].Name, number)
	}
	return fmt.Sprintf("clone-%d", number)
}

func (m *member) why() string {
	switch {
	case m.failure != "":
		return m.failure
	case m.Status == Restarting, m.cause == Crash:
		return fmt.Sprintf("it ended with exit code %d and is started again; crash %d; docker logs %s says why", m.ExitCode, max(m.crashes, 1), m.Name)
	}
	return ""
}
