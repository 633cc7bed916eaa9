package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// door lets calls connect one after another to a replica that neither takes nor refuses connections: it does so few things at once that
// the queue is full in which its system keeps new connections. All others wait in the edge, and do not call at that queue again and again.
// It opens when connections are taken at once. The zero door is open.
type door struct {
	most   atomic.Int32 // calls that may be connecting at once; 0: the door is open, and nobody counts them
	inside atomic.Int32 // calls that are counted
	shutAt atomic.Int64 // unix nanoseconds, the last time
	ends   atomic.Uint32
	free   notify.Signal // a call has ended, so the replica may take a connection now
}

const (
	// doorOpens is how many may connect at once when the door opens: it doubles with each connection that is taken at once.
	doorOpens = 32
	// leftToOthers: after each so many-th call that ends here, the place is another edge's to take.
	leftToOthers = 4
	// toldOfFull is how long a replica that took no connection is called full for those who ask.
	toldOfFull = time.Minute
)

// room says whether one more call may connect.
func (d *door) room() bool {
	most := d.most.Load()
	return most == 0 || d.inside.Load() < most
}

// enter to connect. counted: the door is not open, and leave has to follow.
func (d *door) enter() (counted, ok bool) {
	most := d.most.Load()
	if most == 0 {
		return false, true
	}
	if d.inside.Add(1) > most {
		d.inside.Add(-1)
		return false, false
	}
	return true, true
}

func (d *door) leave() { d.inside.Add(-1) }

func (d *door) shut() {
	d.shutAt.Store(time.Now().UnixNano())
	d.most.Store(1)
}

// wider, after a connection that was taken at once.
func (d *door) wider() {
	most := d.most.Load()
	next := 2 * most
	if next >= doorOpens {
		next = 0
	}
	d.most.CompareAndSwap(most, next) // else it was shut, or another call has widened it
}

// ended says that a call has.
func (d *door) ended() {
	if d.ends.Add(1)%leftToOthers != 0 {
		d.free.Send()
	}
}

// Squeezes says whether the call connects to a replica that took no connections a moment ago, while others wait for it to do so.
func (l *Lease) Squeezes() bool { return l.inside }

// Free tells when the replica of a call that squeezes may have a place.
func (l *Lease) Free() <-chan struct{} { return l.slot.door.free }

// Stay with a replica that has not taken the connection in time. False: other calls do that already, or the replica goes away.
func (l *Lease) Stay() bool {
	if l.inside || !l.Usable() {
		return l.inside && l.Usable()
	}
	counted, ok := l.slot.door.enter()
	l.inside = counted
	return ok
}

// Connected says that the replica has taken the connection; late: not at once.
func (l *Lease) Connected(late bool) {
	if !l.inside {
		return
	}
	if !late {
		l.slot.door.wider()
	}
	l.leaveDoor()
	l.Function.set.woken(l.Function)
}

func (l *Lease) leaveDoor() {
	if l.inside {
		l.inside = false
		l.slot.door.leave()
	}
}

// full says whether a replica that may be called, and refuses no connections, takes one call at a time.
func (r *Replica) full() bool {
	return r.Usable() && r.slot.door.most.Load() != 0 && r.slot.refusing.Load() == 0
}

// Full says whether calls of the function wait until one of its replicas takes connections.
func (f *Function) Full() bool { return slices.ContainsFunc(f.Replicas(), (*Replica).full) }

// timedOutRecently reports whether the replica has lately neither accepted nor refused a connection in time.
func (r *Replica) timedOutRecently() bool {
	return r.slot.door.shutAt.Load() > time.Now().Add(-toldOfFull).UnixNano() && r.Usable() && r.slot.refusing.Load() == 0
}

// FullReplicas lists the replicas that this edge has reached before, and whose dials have lately timed out.
func (f *Function) FullReplicas() (names []string) {
	for _, r := range f.Replicas() {
		if r.timedOutRecently() && r.reached() {
			names = append(names, r.Name)
		}
	}
	return names
}
