package demand

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// EdgeListeners is what one edge last reported about the ports of functions.
type EdgeListeners struct {
	EdgeStatus
	// Report is nil if the edge listens on no such port. That is certain only if HasFullReport is set. The report
	// must not be modified.
	Report *wire.Listeners
	// ReportedAt is when Report arrived.
	ReportedAt time.Time
}

// IsListening reports whether the edge accepts connections on a port.
func (e EdgeListeners) IsListening(port int) bool {
	return slices.Contains(e.Report.GetOpen(), uint32(port))
}

// Listeners returns the listeners of every tracked edge, sorted by name.
func (l *Loads) Listeners() []EdgeListeners {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]EdgeListeners, 0, len(l.edges))
	for _, edge := range l.edges {
		all = append(all, EdgeListeners{EdgeStatus: edge.EdgeStatus, Report: edge.listeners, ReportedAt: edge.listenersAt})
	}
	slices.SortFunc(all, func(a, b EdgeListeners) int {
		return cmp.Or(cmp.Compare(a.Edge.Name, b.Edge.Name), cmp.Compare(a.Edge.Incarnation, b.Edge.Incarnation))
	})
	return all
}

// recordListeners stores the listeners of a report. The first part of a full report that has none means that
// there are none.
func (e *edgeLoad) recordListeners(now time.Time, report *wire.LoadReport) {
	if report.GetListeners() != nil || (report.GetFull() && report.GetPart() == 0) {
		e.listeners, e.listenersAt = report.GetListeners(), now
	}
}
