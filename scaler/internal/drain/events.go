package drain

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// A victim keeps its clients and may return to service, so it gets events until nothing else delays its stop. Then
// comes its last step: its connections close, its events end, and the deliveries that have begun finish. Events are
// counted and acknowledged apart from all other work, so that they restart no other wait, such as for the idle check.

// lastEvents is the state of the end of a victim's events.
type lastEvents struct {
	isFinal          bool      // they have ended for its last step, and do not resume
	eventsEndedAt    time.Time // TakesEvents was withdrawn
	eventsEndedIn    Version   // of a record without TakesEvents, or zero until there is one
	eventsFinishedAt time.Time // it was first seen without deliveries after eventsEndedAt
}

// setDeliveriesApart returns the edges' reports with all deliveries of a restart's victims counted as Events. Otherwise
// a restart would wait for the earlier deliveries, and then again for those that have begun meanwhile.
func (d *Drain) setDeliveriesApart(in Input) func(edge string, victim Victim) Report {
	if !in.Limits.EndsEventsEarly || !in.DeliversEvents {
		return in.EdgeReport
	}
	isApart := map[Victim]bool{}
	for victim, v := range d.states {
		isApart[victim] = !d.countsDeliveriesAsRequests(v, in)
	}
	return func(edge string, victim Victim) Report {
		report := in.EdgeReport(edge, victim)
		if isApart[victim] {
			deliveries := report.EarlierEvents + report.ServedEvents
			report.Events += deliveries
			report.OpenCalls -= deliveries
			report.Served -= report.ServedEvents
		}
		return report
	}
}

// countsDeliveriesAsRequests reports whether somebody gains if a restart's victim finishes its earlier deliveries
// before its last step. That costs no time unless newer ones pile up.
//
// So in a restart of all replicas, a victim with one long delivery goes on serving calls and taking events. Once two
// newer deliveries overlap, its last step begins, in which it takes neither.
func (d *Drain) countsDeliveriesAsRequests(v *victimState, in Input) bool {
	work := totalWork(v.Victim, in)
	arePilingUp := work.Events+work.ServedEvents > 1
	switch {
	case v.isFinal:
		return false
	case !v.IsReady: // it gets no further event, and so has no last step
		return true
	case work.Connections > 0: // a client may be waiting for the result
		return !arePilingUp || !in.Limits.ClosesRelays
	}
	canServeCallers := in.Limits.Serves && d.lastHoldAt.IsZero() && !d.isOverdue(v, servingLimit(in), in)
	return canServeCallers && !arePilingUp
}

// updateEvents decides whether a victim gets events before its last step.
func (v *victimState) updateEvents(in Input) {
	switch {
	case in.DeliversEvents && v.IsReady && v.Routable && !v.isFinal && !v.isStopped:
		v.TakesEvents = true
		v.lastEvents = lastEvents{}
	case v.TakesEvents:
		v.TakesEvents = false
		v.eventsEndedAt = in.Now
	case !v.eventsEndedAt.IsZero():
		v.eventsEndedIn = cmp.Or(v.eventsEndedIn, in.RecordVersion)
	}
}

// endEvents ends the events of the Stoppable victims, and describes what their stop must wait for because of that. The
// connections must have closed before, or a client at one edge would miss an event that another edge gets.
func (d *Drain) endEvents(in Input) (waitingFor string) {
	for _, victim := range d.Stoppable {
		if v := d.states[victim]; v.TakesEvents {
			v.TakesEvents = false
			v.isFinal = true
			v.eventsEndedAt = in.Now
			waitingFor = cmp.Or(waitingFor, d.awaitLastEvents(v, in))
		}
	}
	return waitingFor
}

// awaitLastEvents describes the first edge that may still be delivering events to a victim whose events have ended. The
// text is empty if there is none within the limits.
func (d *Drain) awaitLastEvents(v *victimState, in Input) (waitingFor string) {
	if v.TakesEvents {
		return ""
	}
	for _, edge := range in.LiveEdges {
		report := in.EdgeReport(edge, v.Victim)
		switch {
		case !v.hasEndedEventsAt(report) && d.mayAwaitEvents(v, in.Limits.Connections, 0, in):
			waitingFor = fmt.Sprintf("%s to stop sending events to %s", edge, v.Name)
		case report.Events > 0 && d.mayAwaitEvents(v, in.Limits.Requests, in.Limits.Admitted, in):
			waitingFor = fmt.Sprintf("%s in progress on %s at %s", userinput.FormatCount(report.Events, "event"), v.Name, edge)
		default:
			continue
		}
		v.eventsFinishedAt = time.Time{}
		return waitingFor
	}
	if !v.eventsEndedAt.IsZero() {
		v.eventsFinishedAt = cmp.Or(v.eventsFinishedAt, in.Now)
	}
	return ""
}

// mayAwaitEvents reports whether a limit, or its extension from the end of a victim's events, has yet to pass. Events
// flow right up to the limit, so the last ones always get a moment.
func (d *Drain) mayAwaitEvents(v *victimState, limit Limit, extension time.Duration, in Input) bool {
	return !d.isOverdue(v, limit, in) || !d.watchDeadline(v.eventsEndedAt.Add(max(extension, closeTimeout)), in.Now)
}

// hasEndedEventsAt reports whether the edge that sent the report begins no more deliveries to a victim without
// TakesEvents.
func (v *victimState) hasEndedEventsAt(report Report) bool {
	if v.eventsEndedAt.IsZero() {
		return true
	}
	return v.eventsEndedIn != (Version{}) && report.HasReported && !report.Version.Before(v.eventsEndedIn)
}

// hasLastEvents reports whether deliveries are finishing in a victim's last step. Like requests from before the drain,
// they may be waiting for nested calls.
func (v *victimState) hasLastEvents(in Input) bool {
	return v.isFinal && slices.ContainsFunc(in.LiveEdges, func(edge string) bool {
		report := in.EdgeReport(edge, v.Victim)
		return report.Events > 0 && v.hasEndedEventsAt(report)
	})
}
