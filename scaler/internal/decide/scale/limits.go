package scale

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// History is the state that one function's decisions carry over time. The zero value is ready to use.
type History struct {
	started bool
	current sample
	samples []sample // one per second, oldest first
	// lastIncomplete is when the counts were last incomplete. An average that spans this time may be too low.
	lastIncomplete time.Time
	// The last known mean durations of all calls and of queued calls.
	meanCallSeconds, meanDeliverySeconds float64
	// low and high hold the recommendations that may still be the minimum or maximum of their stabilization
	// window, oldest first.
	low, high []recommendation
	changes   []Change
	suggested int // the last result in Suggest mode
}

// Sleep resets the history when the function goes to sleep. It keeps the mean call durations and the list of
// changes.
func (h *History) Sleep() {
	*h = History{meanCallSeconds: h.meanCallSeconds, meanDeliverySeconds: h.meanDeliverySeconds, changes: h.changes}
}

// CallTime returns the mean duration of a call. It is 0 if no call has ended yet or the function scales only
// on triggers.
func (h *History) CallTime() time.Duration {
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
func (h *History) recordRecommendation(now time.Time, up, down int, b function.Behavior) {
	for len(h.low) > 0 && h.low[len(h.low)-1].replicas >= up {
		h.low = h.low[:len(h.low)-1]
	}
	for len(h.high) > 0 && h.high[len(h.high)-1].replicas <= down {
		h.high = h.high[:len(h.high)-1]
	}
	h.low = trimToWindow(append(h.low, recommendation{now, up}), now, b.ScaleUp)
	h.high = trimToWindow(append(h.high, recommendation{now, down}), now, b.ScaleDown)
}

// trimToWindow drops recommendations older than the stabilization window, but always keeps the newest.
func trimToWindow(all []recommendation, now time.Time, d function.ScaleDirection) []recommendation {
	for len(all) > 1 && now.Sub(all[0].at) >= seconds(d.StabilizationWindowSeconds) {
		all = all[1:]
	}
	return all
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

// applyStabilization scales up only to the lowest recommendation in the scale-up window, and down only to the
// highest in the scale-down window.
func (h *History) applyStabilization(d *Decision, in Input, up, down int) int {
	lowest, highest := h.low[0], h.high[0]
	n, asked := min(max(in.Current, lowest.replicas), highest.replicas), min(max(in.Current, up), down)
	if n < asked {
		d.addLimit("StabilizationWindowSeconds", n, "%d were enough at %s",
			lowest.replicas, lowest.at.UTC().Format("15:04:05 UTC"))
	}
	if n > asked {
		d.addLimit("StabilizationWindowSeconds", n, "%d were needed at %s",
			highest.replicas, highest.at.UTC().Format("15:04:05 UTC"))
	}
	return n
}

// applyPolicies limits the change to n by the rate policies of its direction.
func (h *History) applyPolicies(d *Decision, in Input, n int) int {
	direction, grows := in.Scale.Behavior.ScaleDown, n > in.Current
	if grows {
		direction = in.Scale.Behavior.ScaleUp
	}
	if n == in.Current || len(direction.Policies) == 0 && direction.SelectPolicy != "Disabled" {
		return n
	}
	var chosen function.Policy
	allowed, name := in.Current, "SelectPolicy Disabled"
	if direction.SelectPolicy != "Disabled" {
		name = "policies without a value"
		// Unless SelectPolicy says otherwise, the largest allowed change applies when scaling up, and the
		// smallest when scaling down.
		largest := direction.SelectPolicy == "Max" || direction.SelectPolicy == "" && grows
		first := true
		for _, policy := range direction.Policies {
			if policy.Value <= 0 {
				continue
			}
			to := h.policyLimit(in, policy, grows)
			change, best := distance(to, in.Current), distance(allowed, in.Current)
			if first || largest && change > best || !largest && change < best {
				allowed, chosen = to, policy
			}
			first = false
		}
		if !first {
			name = fmt.Sprintf("%s %d per %d s", chosen.Type, chosen.Value, chosen.PeriodSeconds)
		}
	}
	if grows && n <= allowed || !grows && n >= allowed {
		return n
	}
	format := "%d wanted, %d allowed"
	for _, change := range h.changes { // more is allowed once the oldest change leaves the period
		if end := change.At.Add(seconds(chosen.PeriodSeconds)); end.After(in.Now) {
			format += ", more at " + end.UTC().Format(time.TimeOnly)
			break
		}
	}
	d.addLimit(name, allowed, format, n, allowed)
	return allowed
}

func distance(a, b int) int { return max(a-b, b-a) }

// policyLimit returns the furthest replica count that a policy allows, relative to the count at the start of
// its period.
func (h *History) policyLimit(in Input, p function.Policy, grows bool) int {
	start := in.Current
	for _, change := range h.changes {
		if in.Now.Sub(change.At) < seconds(p.PeriodSeconds) {
			start -= change.To - change.From
		}
	}
	switch {
	case grows && p.Type == "Pods":
		return max(start+p.Value, in.Current)
	case grows:
		return max((start*(100+p.Value)+99)/100, in.Current)
	case p.Type == "Pods":
		return max(min(start-p.Value, in.Current), 0)
	default:
		return max(min(start*(100-min(p.Value, 100))/100, in.Current), 0)
	}
}
