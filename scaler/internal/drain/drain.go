// Package drain takes replicas out of service before they are stopped (ADR 5). A replica that is chosen to
// stop is a victim. It is published as draining, and is stopped once every live edge reports no open calls on
// it. The package is pure: Step takes the current state and returns the next action.
package drain

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Version is the version of a record in the function table.
type Version struct{ Epoch, Seq uint64 }

// Before reports whether v is older than other.
func (v Version) Before(other Version) bool {
	return v.Epoch < other.Epoch || v.Epoch == other.Epoch && v.Seq < other.Seq
}

// Victim identifies one incarnation of a replica that was chosen to stop.
type Victim struct{ Name, Instance string }

// Replica is a candidate victim: a replica that exists and is not already stopping.
type Replica struct {
	Victim
	// Routable is true if an edge may have sent it calls. A replica that never had an address needs no
	// draining.
	Routable bool
	// Open is the number of calls that edges report on it. It is used only to choose victims.
	Open int
	// Old is true if a restart is replacing it, so that it is chosen first.
	Old bool
	// spared is true if it was a victim earlier and was kept because its calls lasted too long.
	spared bool
}

// Drain is the state of a drain in progress. A nil *Drain means there is none.
type Drain struct {
	Victims []Victim
	// Published is the version of the record that marks all victims as draining, or zero until there is one.
	Published Version
	Since     time.Time
	// ChosenAt is when each victim was chosen.
	ChosenAt map[Victim]time.Time
	// Spared lists earlier victims that were kept because their calls lasted too long. Other replicas are
	// chosen first.
	Spared []Victim
	// IdleSince is when each victim was first seen without open calls.
	IdleSince map[Victim]time.Time
	// Stoppable lists the victims that may be stopped now, and Remaining is the replica count afterwards.
	// Both are valid when Step returns Stop.
	Stoppable []Victim
	Remaining int
}

// Report is one edge's report on one victim.
type Report struct {
	Version Version // of the record that the edge has applied
	Open    int
	Known   bool // false if the edge has not reported
}

// Input holds the inputs of one step.
type Input struct {
	Now      time.Time
	Target   int // how many replicas were decided
	Wanted   int // how many the orchestrator was asked for
	Replicas []Replica
	// Ordered is true if the orchestrator always stops the highest ordinals first, as for a StatefulSet.
	Ordered bool
	// Together is true if all victims must stop in one request, as when a function goes to sleep. Otherwise
	// each stops as soon as it is idle.
	Together bool
	// Hold is the reason why nothing may scale down now, or empty.
	Hold string
	// Timeout is how long to wait for open calls before stopping victims anyway. Zero means no limit.
	Timeout time.Duration
	// CallTime is the mean duration of a call, or 0 if unknown.
	CallTime time.Duration
	Edges    []string // names of the live edges
	// Reported returns what an edge reports about a victim.
	Reported func(edge string, victim Victim) Report
	// EdgesReadAt is when the last linearizable read of the live edges began, or zero.
	EdgesReadAt time.Time
}

// Action is what the caller has to do next.
type Action int

// Actions.
const (
	Wait         Action = iota
	Publish             // publish the victims as Draining, and note the version in Published
	RefreshEdges        // reread the live edges: the last read is older than the victims' idleness
	Stop                // ask the orchestrator to stop the Stoppable victims
)

// Step advances a drain. It returns the new state (nil if there is no drain or it was cancelled), the next
// action, and a description of what the drain is waiting for.
func Step(d *Drain, in Input) (*Drain, Action, string) {
	if in.Target >= in.Wanted {
		return nil, Wait, ""
	}
	if d == nil && in.Hold != "" {
		return nil, Wait, in.Hold
	}
	next := &Drain{Since: in.Now, ChosenAt: map[Victim]time.Time{}, IdleSince: map[Victim]time.Time{}}
	var chosen []Victim // earlier victims that still exist
	if d != nil {
		next.Since = d.Since
		chosen = slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool { return findReplica(in.Replicas, v) == nil })
		next.Spared = d.updateSpared(chosen, in)
	}
	replicas := slices.Clone(in.Replicas)
	for i := range replicas {
		replicas[i].spared = slices.Contains(next.Spared, replicas[i].Victim)
	}
	next.Victims = Choose(replicas, chosen, in.Target, in.Ordered, in.Now.Sub(next.Since) >= reselectAfter)
	for _, victim := range next.Victims {
		next.ChosenAt[victim] = in.Now
		if slices.Contains(chosen, victim) {
			next.ChosenAt[victim] = d.ChosenAt[victim]
		}
	}
	if d != nil && slices.Equal(next.Victims, chosen) {
		next.Published = d.Published
	}
	if next.Published == (Version{}) && slices.ContainsFunc(next.Victims, func(v Victim) bool {
		return findReplica(in.Replicas, v).Routable
	}) {
		return next, Publish, "the table"
	}
	awaited, fresh := next.findStoppable(d, in)
	switch {
	case awaited != "" && (in.Together || len(next.IdleSince) == 0):
		return next, Wait, awaited
	case in.Hold != "":
		return next, Wait, in.Hold
	case !fresh && len(next.Stoppable) == 0:
		return next, RefreshEdges, "a fresh list of the live edges"
	case next.Remaining < in.Wanted && (len(next.Stoppable) > 0 || awaited == ""):
		return next, Stop, awaited
	}
	return next, Wait, awaited
}

// updateSpared returns d.Spared plus the chosen victims that have been busy for much longer than a typical
// call, since another replica is likely to drain sooner. Each replica is spared only once, so a drain still
// ends if all of them have long calls.
func (d *Drain) updateSpared(chosen []Victim, in Input) []Victim {
	spared := slices.Clone(d.Spared)
	for _, victim := range chosen {
		elapsed := in.Now.Sub(d.ChosenAt[victim])
		if in.CallTime > 0 && elapsed >= max(reselectAfter, 3*in.CallTime) && findReplica(in.Replicas, victim).Open > 0 &&
			!slices.Contains(spared, victim) {
			spared = append(spared, victim)
		}
	}
	return spared
}

// findStoppable sets d.Stoppable, d.IdleSince and d.Remaining, given the previous state before. awaited
// describes what the first busy victim is waiting for. fresh is false if the live edges must be reread before
// some victim may stop.
func (d *Drain) findStoppable(before *Drain, in Input) (awaited string, fresh bool) {
	fresh = len(d.Victims) > 0 || !in.EdgesReadAt.Before(d.Since)
	overdue := in.Timeout > 0 && !in.Now.Before(d.Since.Add(in.Timeout))
	order := slices.Clone(d.Victims)
	if in.Ordered {
		slices.SortFunc(order, byIndexDescending)
	}
	for _, victim := range order {
		if findReplica(in.Replicas, victim).Routable && !overdue {
			if open := blockingEdge(victim, d.Published, in); open != "" {
				awaited = cmp.Or(awaited, open)
				continue
			}
		}
		since := in.Now
		if before != nil && !before.IdleSince[victim].IsZero() {
			since = before.IdleSince[victim]
		}
		d.IdleSince[victim] = since
		switch {
		case awaited != "" && in.Ordered: // the orchestrator would stop the busy replica first
		case in.EdgesReadAt.Before(since):
			fresh = false
		default:
			d.Stoppable = append(d.Stoppable, victim)
		}
	}
	if in.Together && len(d.Stoppable) < len(d.Victims) {
		d.Stoppable = nil
	}
	d.Remaining = in.Target + len(d.Victims) - len(d.Stoppable)
	return awaited, fresh
}

// Remainder returns the drain without its Stoppable victims, or nil if none is left.
func (d *Drain) Remainder() *Drain {
	rest := *d
	rest.Victims = slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool {
		return slices.Contains(d.Stoppable, v)
	})
	rest.Stoppable = nil
	if len(rest.Victims) == 0 {
		return nil
	}
	return &rest
}

func findReplica(replicas []Replica, v Victim) *Replica {
	if i := slices.IndexFunc(replicas, func(r Replica) bool { return r.Victim == v }); i >= 0 {
		return &replicas[i]
	}
	return nil
}

// blockingEdge describes the first edge that has open calls on a victim or has not acknowledged the drain. It
// returns "" if there is none.
func blockingEdge(victim Victim, published Version, in Input) string {
	for _, edge := range in.Edges {
		reported := in.Reported(edge, victim)
		switch {
		case !reported.Known || reported.Version.Before(published):
			return fmt.Sprintf("%s to stop routing to %s", edge, victim.Name)
		case reported.Open > 0:
			return fmt.Sprintf("%d open on %s at %s", reported.Open, victim.Name, edge)
		}
	}
	return ""
}

// reselectAfter is how long a victim may stay busy before a replica with no calls, or only short ones, may
// take its place.
const reselectAfter = 5 * time.Second

// Choose picks victims so that target replicas remain. It prefers old replicas, then earlier victims, then
// idle replicas, then those with the fewest calls, then the highest ordinal. If late is set, idle replicas
// come before busy earlier victims, and spared replicas come last. If ordered is set, only the ordinal
// matters.
func Choose(replicas []Replica, chosen []Victim, target int, ordered, late bool) []Victim {
	n := len(replicas) - max(target, 0)
	if n <= 0 {
		return nil
	}
	order := slices.Clone(replicas)
	slices.SortFunc(order, func(a, b Replica) int {
		if ordered {
			return byIndexDescending(a.Victim, b.Victim)
		}
		chosenA, chosenB := slices.Contains(chosen, a.Victim), slices.Contains(chosen, b.Victim)
		return cmp.Or(
			trueFirst(a.Old, b.Old),
			trueFirst(chosenA && (!late || a.Open == 0), chosenB && (!late || b.Open == 0)),
			trueFirst(!a.Routable, !b.Routable),
			trueFirst(a.Open == 0, b.Open == 0),
			trueFirst(!a.spared, !b.spared),
			trueFirst(chosenA, chosenB),
			cmp.Compare(a.Open, b.Open),
			byIndexDescending(a.Victim, b.Victim),
		)
	})
	victims := make([]Victim, 0, n)
	for _, replica := range order[:n] {
		victims = append(victims, replica.Victim)
	}
	slices.SortFunc(victims, func(a, b Victim) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Instance, b.Instance))
	})
	return victims
}

func byIndexDescending(a, b Victim) int {
	return cmp.Or(-cmp.Compare(ordinal(a.Name), ordinal(b.Name)), -cmp.Compare(a.Name, b.Name),
		cmp.Compare(a.Instance, b.Instance))
}

func trueFirst(a, b bool) int {
	switch {
	case a && !b:
		return -1
	case b && !a:
		return 1
	}
	return 0
}

// ordinal returns the number at the end of a replica's name, or -1 if there is none.
func ordinal(name string) int {
	n, err := strconv.Atoi(name[strings.LastIndexByte(name, '-')+1:])
	if err != nil {
		return -1
	}
	return n
}
