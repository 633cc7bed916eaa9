package drain

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// CutKind is a kind of work that a drain may end.
type CutKind int

// The kinds of cut.
const (
	CutRequests    CutKind = iota // the replica is stopped during requests or async attempts
	CutCallbacks                  // the replica is stopped while async calls await their callback
	CutConnections                // standing connections are closed at their limit
	CutUpgraded                   // upgraded connections are closed at their own limit
	CutSilent                     // WebSockets or event streams were closed because they were silent
	CutExpired                    // streams that a restart has admitted are closed at their own limit
	CutRelays                     // WebSockets or event streams of a subscriber were closed early
)

// Cut is work on a victim that a drain does not wait for.
type Cut struct {
	Victim Victim
	Kind   CutKind
	Count  int   // zero if it is not known
	Limit  Limit // that has passed; not set for CutSilent and CutRelays
}

// Describe tells users what was cut, and which setting would have prevented it.
func (c Cut) Describe(reason Reason) string {
	name := c.Victim.Name
	switch c.Kind {
	case CutRequests:
		return fmt.Sprintf("%s was stopped for %s with %s in progress %s", name, reason,
			userinput.FormatCount(c.Count, "request"),
			c.Limit.describeCut())
	case CutCallbacks:
		return fmt.Sprintf("%s was stopped for %s while async calls awaited their callback, %s", name, reason,
			c.Limit.describeCut())
	case CutUpgraded:
		return fmt.Sprintf("closed the upgraded connections to %s for %s %s", name, reason, c.Limit.describeCut())
	case CutExpired:
		return fmt.Sprintf("closed %s to %s that began during %s, after at least %s; raise %s, of which such streams "+
			"get half", userinput.FormatCount(c.Count, "stream"), name, reason,
			userinput.FormatDuration(c.Limit.Timeout), c.Limit.Setting)
	case CutSilent:
		return fmt.Sprintf("closed %s to %s for %s; %s allows a longer silence within the drain's timeout for "+
			"standing connections, but a streamed response to a POST that is silent for that long can then be cut too",
			userinput.FormatCount(c.Count, "silent connection"), name, reason, function.AnnotationStreamIdle)
	case CutRelays:
		return fmt.Sprintf("closed %s to %s for %s without waiting for silence, because it was getting events; use %s "+
			"to give busy connections time", userinput.FormatCount(c.Count, "standing connection"), name, reason, settingTimeout)
	default:
		return fmt.Sprintf("closed %s to %s for %s %s", userinput.FormatCount(c.Count, "standing connection"), name, reason,
			c.Limit.describeClosing())
	}
}

// DescribeForDependent is like Describe for requests or connections of a function that depends on the victim.
func (c Cut) DescribeForDependent(reason Reason, dependent string) string {
	work := userinput.FormatCount(c.Count, "request") + " in progress, " + c.Limit.describeCut()
	if c.Kind == CutConnections {
		work = userinput.FormatCount(c.Count, "standing connection") + " in use, " + c.Limit.describeClosing()
	}
	return fmt.Sprintf("%s was stopped for %s while %s, which depends on it, had %s", c.Victim.Name, reason, dependent,
		work)
}

// AgentNotice describes a stop that an agent decides by itself. isLeaving is false for a restart by --watch.
func AgentNotice(isLeaving bool) string {
	reason := Watch
	if isLeaving {
		reason = Removal
	}
	return Cut{Limit: LimitsFor(reason, Timeouts{}).Requests}.Notice(reason)
}

// Notice returns the text for the caller of a request that fails because of the cut.
func (c Cut) Notice(reason Reason) string {
	return fmt.Sprintf("SlimFaas stopped the replica for %s %s", reason, c.Limit.describeCut())
}

func (l Limit) describeCut() string {
	if l.Setting == settingForce {
		return "without waiting; omit " + settingForce + " to wait"
	}
	if l.Setting == settingPause {
		return fmt.Sprintf("after at most %s; run `%s` first to wait longer", userinput.FormatDuration(l.Timeout), l.Setting)
	}
	if l.Setting == settingWatch {
		return fmt.Sprintf("after at most %s; set %s in the manifest to exclude the function",
			userinput.FormatDuration(l.Timeout), l.Setting)
	}
	return fmt.Sprintf("after a drain of %s; raise %s to wait longer", userinput.FormatDuration(l.Timeout), l.Setting)
}

// describeClosing is describeCut for standing connections, which stay open beyond their limit while requests run.
func (l Limit) describeClosing() string {
	if l.Setting != settingIdle {
		return l.describeCut()
	}
	return fmt.Sprintf("after at least %s; raise %s to wait longer, but it then limits requests too",
		userinput.FormatDuration(l.Timeout), l.Setting)
}

// recordStop adds to d.Cuts what the stop of the Stoppable victims ends. A repeated stop adds nothing.
func (d *Drain) recordStop(in Input) {
	for _, victim := range d.Stoppable {
		v := d.states[victim]
		if v.isStopped || !v.Routable {
			continue
		}
		v.isStopped = true
		work := totalWork(victim, in)
		closedEarly := Cut{Victim: victim, Kind: CutSilent, Count: work.ClosedSilent}
		if v.hasClosedRelays {
			closedEarly.Kind = CutRelays
		}
		d.addCut(closedEarly)
		d.addCut(Cut{victim, CutRequests, work.requests() + work.Events, in.Limits.Requests})
		if v.AwaitsCallbacks {
			d.Cuts = append(d.Cuts, Cut{Victim: victim, Kind: CutCallbacks, Limit: in.Limits.Requests})
		}
	}
}

// addCut adds a cut to d.Cuts, unless its count is zero.
func (d *Drain) addCut(cut Cut) {
	if cut.Count > 0 {
		d.Cuts = append(d.Cuts, cut)
	}
}
