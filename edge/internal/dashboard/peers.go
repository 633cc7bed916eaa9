package dashboard

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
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
	lastSequence    uint64 // sequence number of the edge's latest report
	partsReceived   uint32 // number of parts received of the full report that is arriving
	hasFullReport   bool   // a full report has arrived, so absent functions have no load
	loadsByFunction map[string]*reportedLoad
}

// reportedLoad is the load of one function on one other edge.
type reportedLoad struct {
	sequence   uint64 // sequence number of the report that load came from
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
func (p *peerLoads) applyReport(now time.Time, report *wire.LoadReport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	edge := p.edges[report.GetIncarnation()]
	if edge == nil {
		if p.edges == nil || len(p.edges) >= maxPeers {
			return
		}
		edge = &peerEdge{loadsByFunction: map[string]*reportedLoad{}}
		p.edges[report.GetIncarnation()] = edge
	}
	if report.GetSequence() <= edge.lastSequence {
		return
	}
	edge.lastSequence = report.GetSequence()
	for _, load := range report.GetFunctions() {
		reported := edge.loadsByFunction[load.GetFunction()]
		sampledAt := time.Duration(load.GetReadAtUs()) * time.Microsecond
		if reported == nil {
			reported = &reportedLoad{}
			if edge.hasFullReport { // absent from the full report, so the function's counters were zero until now
				reported.callCounts.add(counterSample{timestamp: sampledAt - sampleInterval})
			}
			edge.loadsByFunction[load.GetFunction()] = reported
		}
		reported.sequence, reported.receivedAt, reported.load = report.GetSequence(), now, load
		reported.callCounts.add(counterSample{
			timestamp:     sampledAt,
			finishedCalls: load.GetEnded(),
			failedCalls:   load.GetFailed(),
		})
	}
	if report.GetFull() {
		edge.trackFullReport(report)
	}
}

// trackFullReport counts the parts of a full report. After the last part, it removes the functions that no
// part mentioned.
func (e *peerEdge) trackFullReport(report *wire.LoadReport) {
	if report.GetPart() == 0 {
		e.partsReceived = 0
	}
	e.partsReceived++
	if report.GetPart()+1 != report.GetParts() || e.partsReceived != report.GetParts() {
		return
	}
	e.hasFullReport = true
	firstPartSequence := report.GetSequence() - uint64(report.GetPart())
	for name, reported := range e.loadsByFunction {
		if reported.sequence < firstPartSequence {
			delete(e.loadsByFunction, name)
		}
	}
}

// loadTotal is the load of one function, summed over several edges.
type loadTotal struct {
	inFlight, pendingRequests       int64
	streams                         int64 // the part of inFlight that is streaming
	connections                     int64 // open TCP connections
	callsPerSecond, errorsPerSecond float64
	lastActiveAt                    time.Time // when the last call ended; zero if there was none
	isIncomplete                    bool      // some edge has not sent a full report yet
	recentCalls                     health.RecentCalls
	// pendingSince is when pending requests last made progress, or zero if none wait.
	pendingSince time.Time
}

// addLoadTo adds a function's load on the given edges to total.
func (p *peerLoads) addLoadTo(total *loadTotal, now time.Time, edgeIDs []string, function string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, edgeID := range edgeIDs {
		edge := p.edges[edgeID]
		if edge == nil || !edge.hasFullReport {
			total.isIncomplete = true
			continue
		}
		reported := edge.loadsByFunction[function]
		if reported == nil {
			continue
		}
		total.inFlight += int64(reported.load.GetInFlight()) + int64(reported.load.GetDeliveries())
		total.streams += int64(reported.load.GetStreams())
		total.connections += int64(reported.load.GetConnections())
		total.pendingRequests += int64(reported.load.GetParked())
		total.recentCalls.Add(loadreport.DecodeOutcomes(reported.load, reported.receivedAt, now))
		if at := loadreport.ReportedPendingSince(reported.load, reported.receivedAt); !at.IsZero() &&
			(total.pendingSince.IsZero() || at.Before(total.pendingSince)) {
			total.pendingSince = at
		}
		if now.Sub(reported.receivedAt) < rateWindowSamples*sampleInterval {
			// Edges omit idle functions, so an older report means that there were no calls.
			calls, errors := reported.callCounts.ratesPerSecond()
			total.callsPerSecond = total.callsPerSecond + calls
			total.errorsPerSecond = total.errorsPerSecond + errors
		}
		if idleMs := reported.load.GetAgeMs(); reported.load.GetHasBeenActive() &&
			idleMs < uint64(maxActivityAge/time.Millisecond) {
			if lastActiveAt := reported.receivedAt.Add(-time.Duration(idleMs) * time.Millisecond); lastActiveAt.After(
				total.lastActiveAt) {
				total.lastActiveAt = lastActiveAt
			}
		}
	}
}

// lacksFullReport reports whether any of the given edges has not sent a full report yet.
func (p *peerLoads) lacksFullReport(edgeIDs []string) bool {
	var total loadTotal
	// Only the completeness matters here, so the time and the function name are left empty.
	p.addLoadTo(&total, time.Time{}, edgeIDs, "")
	return total.isIncomplete
}

const (
	// maxPeers limits the number of tracked edges.
	maxPeers = 1024
	// maxActivityAge is the longest reported idle time that is used. A longer one could overflow a
	// time.Duration.
	maxActivityAge = 365 * 24 * time.Hour
)

// counterSample is a sample of a function's counters of finished and failed calls.
type counterSample struct {
	timestamp                  time.Duration // since an arbitrary origin
	finishedCalls, failedCalls uint64
}

// counterHistory holds the most recent samples, oldest first.
type counterHistory []counterSample

// add appends a sample and drops those that are outside the rate window. If samples arrive faster than
// sampleInterval, it replaces the newest one instead.
func (c *counterHistory) add(sample counterSample) {
	samples := *c
	n := len(samples)
	switch {
	case n == 0 || sample.finishedCalls < samples[n-1].finishedCalls || sample.timestamp < samples[n-1].timestamp:
		// This is the first sample, or the counter was reset.
		samples = counterHistory{sample}
	case sample.timestamp-samples[n-1].timestamp > rateWindowSamples*sampleInterval:
		// A gap in the reports means that no calls ended until recently.
		samples = counterHistory{
			{
				timestamp:     sample.timestamp - sampleInterval,
				finishedCalls: samples[n-1].finishedCalls,
				failedCalls:   samples[n-1].failedCalls,
			}, sample,
		}
	case n > 1 && sample.timestamp-samples[n-2].timestamp < sampleInterval:
		samples[n-1] = sample
	default:
		samples = append(samples, sample)
	}
	*c = samples[max(0, len(samples)-rateWindowSamples-1):]
}

// ratesPerSecond returns the recent rates per second of finished and failed calls.
func (c counterHistory) ratesPerSecond() (calls, errors float64) {
	if len(c) < 2 {
		return 0, 0
	}
	first, last := c[0], c[len(c)-1]
	seconds := max(last.timestamp-first.timestamp, sampleInterval).Seconds()
	return float64(last.finishedCalls-first.finishedCalls) / seconds,
		float64(max(last.failedCalls, first.failedCalls)-first.failedCalls) / seconds
}
