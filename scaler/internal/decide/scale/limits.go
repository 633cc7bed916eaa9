package scale

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// History is the state that one function's decisions carry over time. The zero value is ready to use.
type History struct {
	hasEvaluated bool
	latestSample sample
	samples      []sample // one per second, oldest first
	// lastIncompleteAt is when the counts were last incomplete. An average that spans this time may be too low.
	lastIncompleteAt time.Time
	// The last known mean durations of all calls and of queued calls.
	meanCallSeconds, meanDeliverySeconds float64
	// scaleUpWindow and scaleDownWindow hold the recommendations within each stabilization window, oldest
	// first. They keep only those that may still become the window's minimum (for scaling up) or maximum (for
	// scaling down).
	scaleUpWindow, scaleDownWindow []recommendation
	changes                        []Change
	lastSuggestedReplicas          int // the last result in Suggest mode, where decisions are shown but not applied
}

// ResetForSleep resets the history when the function goes to sleep. It keeps the mean call durations and the list of
// changes.
func (h *History) ResetForSleep() {
	*h = History{meanCallSeconds: h.meanCallSeconds, meanDeliverySeconds: h.meanDeliverySeconds, changes: h.changes}
}

// MeanCallDuration returns the mean duration of a call. It is 0 if no call has ended yet or the function scales only
// on triggers.
func (h *History) MeanCallDuration() time.Duration {
	return time.Duration(h.meanCallSeconds * float64(time.Second))
}

type recommendation struct {
	at       time.Time
	replicas int
}

// Change is one change of the number of replicas.
type Change struct {
	At       time.Time
	From, To int
	Reason   string
}

// MaxListedChanges is the maximum number of entries that Changes returns.
const MaxListedChanges = 20

// RecordChange records that a different replica count was requested from the orchestrator.
func (h *History) RecordChange(now time.Time, from, to int, reason string) {
	const maxPolicyPeriod = time.Hour
	for len(h.changes) > MaxListedChanges && now.Sub(h.changes[0].At) > maxPolicyPeriod {
		h.changes = h.changes[1:]
	}
	h.changes = append(h.changes, Change{At: now, From: from, To: to, Reason: reason})
}

// Changes lists the newest changes, the oldest first.
func (h *History) Changes() []Change { return h.changes[max(len(h.changes)-MaxListedChanges, 0):] }

// recordRecommendation adds the signals' recommendations to the scale-up and scale-down windows.
func (h *History) recordRecommendation(
	now time.Time, scaleUpReplicas, scaleDownReplicas int, behavior function.Behavior,
) {
	for len(h.scaleUpWindow) > 0 && h.scaleUpWindow[len(h.scaleUpWindow)-1].replicas >= scaleUpReplicas {
		h.scaleUpWindow = h.scaleUpWindow[:len(h.scaleUpWindow)-1]
	}
	for len(h.scaleDownWindow) > 0 && h.scaleDownWindow[len(h.scaleDownWindow)-1].replicas <= scaleDownReplicas {
		h.scaleDownWindow = h.scaleDownWindow[:len(h.scaleDownWindow)-1]
	}
	h.scaleUpWindow = trimToWindow(append(h.scaleUpWindow, recommendation{now, scaleUpReplicas}), now, behavior.ScaleUp)
	h.scaleDownWindow = trimToWindow(append(h.scaleDownWindow, recommendation{now, scaleDownReplicas}), now,
		behavior.ScaleDown)
}

// trimToWindow drops recommendations older than the stabilization window, but always keeps the newest.
func trimToWindow(window []recommendation, now time.Time, direction function.ScaleDirection) []recommendation {
	for len(window) > 1 && now.Sub(window[0].at) >= seconds(direction.StabilizationWindowSeconds) {
		window = window[1:]
	}
	return window
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

// applyStabilization scales up only to the lowest recommendation in the scale-up window, and down only to the
// highest in the scale-down window.
func (h *History) applyStabilization(d *Decision, in Input, scaleUpReplicas, scaleDownReplicas int) int {
	lowest, highest := h.scaleUpWindow[0], h.scaleDownWindow[0]
	n := min(max(in.CurrentReplicas, lowest.replicas), highest.replicas)
	unstabilized := min(max(in.CurrentReplicas, scaleUpReplicas), scaleDownReplicas)
	if n < unstabilized {
		d.addLimit("StabilizationWindowSeconds", n, "%d were enough at %s",
			lowest.replicas, lowest.at.UTC().Format("15:04:05 UTC"))
	}
	if n > unstabilized {
		d.addLimit("StabilizationWindowSeconds", n, "%d were needed at %s",
			highest.replicas, highest.at.UTC().Format("15:04:05 UTC"))
	}
	return n
}

// applyPolicies limits the change from the current to the desired replica count by the rate policies for that
// direction, and returns the allowed count.
func (h *History) applyPolicies(d *Decision, in Input, desired int) int {
	direction, isScaleUp := in.Rules.Behavior.ScaleDown, desired > in.CurrentReplicas
	if isScaleUp {
		direction = in.Rules.Behavior.ScaleUp
	}
	if desired == in.CurrentReplicas || (len(direction.Policies) == 0 && direction.SelectPolicy != "Disabled") {
		return desired
	}
	var chosenPolicy function.Policy
	allowed, limitName := in.CurrentReplicas, "SelectPolicy Disabled"
	if direction.SelectPolicy != "Disabled" {
		limitName = "policies without a value"
		// Unless SelectPolicy says otherwise, the largest allowed change applies when scaling up, and the
		// smallest when scaling down.
		preferLargestChange := direction.SelectPolicy == "Max" || (direction.SelectPolicy == "" && isScaleUp)
		noPolicyYet := true
		for _, policy := range direction.Policies {
			if policy.Value <= 0 {
				continue
			}
			limit := h.replicasAllowedByPolicy(in, policy, isScaleUp)
			change, chosenChange := distance(limit, in.CurrentReplicas), distance(allowed, in.CurrentReplicas)
			if noPolicyYet || (preferLargestChange && change > chosenChange) || (!preferLargestChange && change < chosenChange) {
				allowed = limit
				chosenPolicy = policy
			}
			noPolicyYet = false
		}
		if !noPolicyYet {
			limitName = fmt.Sprintf("%s %d per %d s", chosenPolicy.Type, chosenPolicy.Value, chosenPolicy.PeriodSeconds)
		}
	}
	if (isScaleUp && desired <= allowed) || (!isScaleUp && desired >= allowed) {
		return desired
	}
	format := "%d desired, %d allowed"
	for _, change := range h.changes { // more is allowed once the oldest change leaves the period
		if end := change.At.Add(seconds(chosenPolicy.PeriodSeconds)); end.After(in.Now) {
			format += ", more at " + end.UTC().Format(time.TimeOnly)
			break
		}
	}
	d.addLimit(limitName, allowed, format, desired, allowed)
	return allowed
}

func distance(a, b int) int { return max(a-b, b-a) }

// replicasAllowedByPolicy returns the furthest replica count that a policy allows, relative to the count at
// the start of its period.
func (h *History) replicasAllowedByPolicy(in Input, p function.Policy, isScaleUp bool) int {
	periodStartReplicas := in.CurrentReplicas
	for _, change := range h.changes {
		if in.Now.Sub(change.At) < seconds(p.PeriodSeconds) {
			periodStartReplicas -= change.To - change.From
		}
	}
	switch {
	case isScaleUp && p.Type == "Pods":
		return max(periodStartReplicas+p.Value, in.CurrentReplicas)
	case isScaleUp:
		return max((periodStartReplicas*(100+p.Value)+99)/100, in.CurrentReplicas)
	case p.Type == "Pods":
		return max(min(periodStartReplicas-p.Value, in.CurrentReplicas), 0)
	default:
		return max(min(periodStartReplicas*(100-min(p.Value, 100))/100, in.CurrentReplicas), 0)
	}
}
