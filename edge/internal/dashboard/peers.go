package dashboard

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// Call counters are sampled every sampleInterval, and rates are averaged over rateWindowSamples
	// intervals.
	sampleInterval    = time.Second
	rateWindowSamples = 3
)

// peerLoads tracks the load of the other edges, from the reports that they publish for the scalers. A full
// report covers all functions and may have several parts. Other reports cover only what has changed.
// peerLoads is safe for concurrent use.
type peerLoads struct {
	mu    sync.Mutex
	edges map[string]*peerEdge // by incarnation
}

// peerEdge is the known load of one other edge.
type peerEdge struct {
	sequence uint64 // of its last report
	parts    uint32 // parts received of the current full report
	complete bool   // a full report has arrived, so absent functions have no load
	loads    map[string]*reportedLoad
}

// reportedLoad is the load of one function on one other edge.
type reportedLoad struct {
	sequence   uint64 // of the report that it came from
	receivedAt time.Time
	load       *wire.FunctionLoad
	callCounts counterHistory
}

// reset discards all reports, which are stale after a period without viewers.
func (p *peerLoads) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.edges = map[string]*peerEdge{}
}

// applyReport records a load report from the bus.
func (p *peerLoads) applyReport(now time.Time, m *wire.LoadReport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	edge := p.edges[m.GetIncarnation()]
	if edge == nil {
		if p.edges == nil || len(p.edges) >= maxPeers {
			return
		}
		edge = &peerEdge{loads: map[string]*reportedLoad{}}
		p.edges[m.GetIncarnation()] = edge
	}
	if m.GetSequence() <= edge.sequence {
		return
	}
	edge.sequence = m.GetSequence()
	for _, load := range m.GetFunctions() {
		w := edge.loads[load.GetFunction()]
		//nolint:gosec // an overflow only distorts the displayed rate
		sampledAt := time.Duration(load.GetReadAtUs()) * time.Microsecond
		if w == nil {
			w = &reportedLoad{}
			if edge.complete { // the function had no calls before
				w.callCounts.add(counterSample{at: sampledAt - sampleInterval})
			}
			edge.loads[load.GetFunction()] = w
		}
		w.sequence, w.receivedAt, w.load = m.GetSequence(), now, load
		w.callCounts.add(counterSample{at: sampledAt, ended: load.GetEnded(), failed: load.GetFailed()})
	}
	if m.GetFull() {
		edge.trackFullReport(m)
	}
}

// trackFullReport counts the parts of a full report. After the last part, it removes the functions that no
// part mentioned.
func (e *peerEdge) trackFullReport(m *wire.LoadReport) {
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

// loadTotal is the load of one function, summed over several edges.
type loadTotal struct {
	inFlight, pending int64
	calls, errors     float64   // per second
	lastActive        time.Time // when the last call ended; zero if there was none
	incomplete        bool      // some edge has not sent a full report yet
	outcomes          health.Calls
	pendingSince      time.Time // the earliest time since which pending requests have made no progress, or zero
}

// addTo adds a function's load on the given edges to s.
func (p *peerLoads) addTo(s *loadTotal, now time.Time, incarnations []string, function string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, incarnation := range incarnations {
		edge := p.edges[incarnation]
		if edge == nil || !edge.complete {
			s.incomplete = true
			continue
		}
		w := edge.loads[function]
		if w == nil {
			continue
		}
		s.inFlight += int64(w.load.GetInFlight()) + int64(w.load.GetDeliveries())
		s.pending += int64(w.load.GetParked())
		s.outcomes.Add(load.DecodeOutcomes(w.load, w.receivedAt, now))
		if at := load.ReportedPendingSince(w.load, w.receivedAt); !at.IsZero() &&
			(s.pendingSince.IsZero() || at.Before(s.pendingSince)) {
			s.pendingSince = at
		}
		if now.Sub(w.receivedAt) < rateWindowSamples*sampleInterval { // edges stop reporting idle functions
			calls, errors := w.callCounts.rate()
			s.calls, s.errors = s.calls+calls, s.errors+errors
		}
		if age := w.load.GetAgeMs(); w.load.GetActiveBefore() && age < uint64(maxActivityAge/time.Millisecond) {
			//nolint:gosec // checked above
			if end := w.receivedAt.Add(-time.Duration(age) * time.Millisecond); end.After(s.lastActive) {
				s.lastActive = end
			}
		}
	}
}

// lacksFullReport reports whether any of the given edges has not sent a full report yet.
func (p *peerLoads) lacksFullReport(incarnations []string) bool {
	var s loadTotal
	p.addTo(&s, time.Time{}, incarnations, "")
	return s.incomplete
}

const (
	// maxPeers limits the number of tracked edges. Activity older than maxActivityAge is ignored.
	maxPeers       = 1024
	maxActivityAge = 365 * 24 * time.Hour
)

// counterSample is a sample of a function's counters of finished and failed calls.
type counterSample struct {
	at            time.Duration // since an arbitrary origin
	ended, failed uint64
}

// counterHistory holds the most recent samples, oldest first.
type counterHistory []counterSample

func (c *counterHistory) add(r counterSample) {
	all := *c
	n := len(all)
	switch {
	case n == 0 || r.ended < all[n-1].ended || r.at < all[n-1].at: // the first sample, or the counter was reset
		all = counterHistory{r}
	case r.at-all[n-1].at > rateWindowSamples*sampleInterval:
		// a gap in the reports means that no calls ended until recently
		all = counterHistory{{at: r.at - sampleInterval, ended: all[n-1].ended, failed: all[n-1].failed}, r}
	case n > 1 && r.at-all[n-2].at < sampleInterval:
		all[n-1] = r
	default:
		all = append(all, r)
	}
	*c = all[max(0, len(all)-rateWindowSamples-1):]
}

// rate returns the recent rates per second of finished and failed calls.
func (c counterHistory) rate() (calls, errors float64) {
	if len(c) < 2 {
		return 0, 0
	}
	first, last := c[0], c[len(c)-1]
	seconds := max(last.at-first.at, sampleInterval).Seconds()
	return float64(last.ended-first.ended) / seconds, float64(max(last.failed, first.failed)-first.failed) / seconds
}
