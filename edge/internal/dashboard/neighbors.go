package dashboard

import (
	"sync"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// Calls are counted each countEvery, and their number a second is the mean of the last `counts` periods.
	countEvery = time.Second
	counts     = 3
)

// neighbors are the other edges, by what they report to the scalers. Safe for concurrent use.
type neighbors struct {
	mu    sync.Mutex
	edges map[string]*neighbor // by incarnation
}

// neighbor is one other edge.
type neighbor struct {
	sequence uint64 // of its last report
	parts    uint32 // that have come of the full report that comes now
	complete bool   // a full report has come, so what it does not speak of is zero
	loads    map[string]*work
}

// work of one function on one edge.
type work struct {
	sequence uint64 // of the report that said so
	at       time.Time
	load     *wire.FunctionLoad
	ended    course
}

// forget everything: what was heard for earlier viewers is old.
func (n *neighbors) forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.edges = map[string]*neighbor{}
}

// heard takes a report from the bus.
func (n *neighbors) heard(now time.Time, m *wire.LoadReport) {
	n.mu.Lock()
	defer n.mu.Unlock()
	edge := n.edges[m.GetIncarnation()]
	if edge == nil {
		if n.edges == nil || len(n.edges) >= maxNeighbors {
			return
		}
		edge = &neighbor{loads: map[string]*work{}}
		n.edges[m.GetIncarnation()] = edge
	}
	if m.GetSequence() <= edge.sequence {
		return
	}
	edge.sequence = m.GetSequence()
	for _, load := range m.GetFunctions() {
		w := edge.loads[load.GetFunction()]
		read := time.Duration(load.GetReadAtUs()) * time.Microsecond //nolint:gosec // a nonsense figure makes a nonsense rate
		if w == nil {
			w = &work{}
			if edge.complete { // it was not called before
				w.ended.add(reading{at: read - countEvery})
			}
			edge.loads[load.GetFunction()] = w
		}
		w.sequence, w.at, w.load = m.GetSequence(), now, load
		w.ended.add(reading{at: read, ended: load.GetEnded(), failed: load.GetFailed()})
	}
	if m.GetFull() {
		edge.full(m)
	}
}

// full takes note of a part of a full report. With the last one, functions are forgotten that none of them has.
func (e *neighbor) full(m *wire.LoadReport) {
	if m.GetPart() == 0 {
		e.parts = 0
	}
	e.parts++
	if m.GetPart()+1 != m.GetParts() || e.parts != m.GetParts() {
		return
	}
	e.complete = true
	first := m.GetSequence() - uint64(m.GetPart())
	for name, w := range e.loads {
		if w.sequence < first {
			delete(e.loads, name)
		}
	}
}

// sum of the work of one function on several edges.
type sum struct {
	inFlight, parked int64
	calls, errors    float64   // a second
	last             time.Time // when the last work ended; zero: there was none
	partly           bool      // an edge has not told everything yet
	outcomes         health.Calls
	parkedSince      time.Time // on the edge where requests have stood still longest; zero: none waits
}

// add the work of other edges to a sum.
func (n *neighbors) add(s *sum, now time.Time, incarnations []string, function string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, incarnation := range incarnations {
		edge := n.edges[incarnation]
		if edge == nil || !edge.complete {
			s.partly = true
			continue
		}
		w := edge.loads[function]
		if w == nil {
			continue
		}
		s.inFlight += int64(w.load.GetInFlight()) + int64(w.load.GetDeliveries())
		s.parked += int64(w.load.GetParked())
		s.outcomes.Add(load.Calls(w.load, w.at, now))
		if at := load.ParkedSince(w.load, w.at); !at.IsZero() && (s.parkedSince.IsZero() || at.Before(s.parkedSince)) {
			s.parkedSince = at
		}
		if now.Sub(w.at) < counts*countEvery { // an edge speaks no more of what rests
			calls, errors := w.ended.rate()
			s.calls, s.errors = s.calls+calls, s.errors+errors
		}
		if age := w.load.GetAgeMs(); w.load.GetActiveBefore() && age < uint64(longAgo/time.Millisecond) {
			if end := w.at.Add(-time.Duration(age) * time.Millisecond); end.After(s.last) { //nolint:gosec // below longAgo
				s.last = end
			}
		}
	}
}

// missing says whether one of these edges has not told everything yet.
func (n *neighbors) missing(incarnations []string) bool {
	var s sum
	n.add(&s, time.Time{}, incarnations, "")
	return s.partly
}

const (
	// maxNeighbors bounds what is remembered of other edges, and longAgo is an age that is as good as none.
	maxNeighbors = 1024
	longAgo      = 365 * 24 * time.Hour
)

// reading of the counters of calls that have ended.
type reading struct {
	at            time.Duration // since some beginning
	ended, failed uint64
}

// course is the last readings of a counter, the newest last.
type course []reading

func (c *course) add(r reading) {
	all := *c
	n := len(all)
	switch {
	case n == 0 || r.ended < all[n-1].ended || r.at < all[n-1].at: // or the counter has begun anew
		all = course{r}
	case r.at-all[n-1].at > counts*countEvery: // nothing was told meanwhile, so nothing had ended until a short time ago
		all = course{{at: r.at - countEvery, ended: all[n-1].ended, failed: all[n-1].failed}, r}
	case n > 1 && r.at-all[n-2].at < countEvery:
		all[n-1] = r
	default:
		all = append(all, r)
	}
	*c = all[max(0, len(all)-counts-1):]
}

// rate is how many calls a second have ended of late, and how many of them failed.
func (c course) rate() (calls, errors float64) {
	if len(c) < 2 {
		return 0, 0
	}
	first, last := c[0], c[len(c)-1]
	seconds := max(last.at-first.at, countEvery).Seconds()
	return float64(last.ended-first.ended) / seconds, float64(max(last.failed, first.failed)-first.failed) / seconds
}
