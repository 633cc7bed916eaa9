package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
)

// scalingInputs returns the inputs for scaling f. The result is nil if f has neither Target nor triggers,
// or sleeps and can be woken only by a call.
func (t *term) scalingInputs(now time.Time, st *functionState, f *decide.Function, hold string) *decide.Scaling {
	rules := f.Spec.Scale
	if rules == nil || rules.Target == nil && len(rules.Triggers) == 0 {
		st.scaling = nil
		return nil
	}
	if st.scaling == nil {
		st.scaling = &scale.History{}
	}
	var triggers []scale.Reading
	if len(rules.Triggers) > 0 && (f.Wanted > 0 || rules.ScaleFromZero) {
		triggers = t.Triggers.Readings(now, f.Name, rules)
	}
	if f.Wanted == 0 {
		st.scaling.Sleep()
		if len(triggers) == 0 {
			return nil
		}
		return &decide.Scaling{History: st.scaling, Triggers: triggers}
	}
	counts := t.Loads.Counts(now, f.Name)
	var oldest time.Duration
	if !f.Demand.DueSince.IsZero() {
		oldest = max(now.Sub(f.Demand.DueSince), 0)
	}
	toWork := func(c demand.Count, open int) scale.Work { return scale.Work{Begun: c.Begun, Busy: c.Busy, Open: open} }
	return &decide.Scaling{History: st.scaling, Unknown: hold, Triggers: triggers, Counts: scale.Counts{
		Calls: toWork(counts.Calls, f.Open.InFlight), Deliveries: toWork(counts.Deliveries, f.Open.Deliveries),
		Pending: f.Open.Pending, Queued: int(min(f.Demand.Queued, 1<<31)), //nolint:gosec // clamped
		Oldest: oldest,
	}}
}

// updateTimeAtMax updates and returns the total time in this term for which the function has wanted more than
// ReplicaMax.
func (st *functionState) updateTimeAtMax(now time.Time) time.Duration {
	d := st.decision.Scaling
	if d == nil || !slices.ContainsFunc(d.Limits, func(l scale.Limit) bool { return l.Name == "ReplicaMax" }) {
		st.lastAtMax = time.Time{}
		return st.timeAtMax
	}
	if !st.lastAtMax.IsZero() {
		st.timeAtMax += now.Sub(st.lastAtMax)
	}
	st.lastAtMax = now
	return st.timeAtMax
}

// Scaling explains the autoscaler's replica count for an awake function.
type Scaling struct {
	Wanted    int      `json:"Wanted"`    // what the signals ask for
	Replicas  int      `json:"Replicas"`  // the count after applying the limits
	Suggested bool     `json:"Suggested"` // Mode is Suggest: nothing is changed
	Signals   []Signal `json:"Signals"`
	Limits    []Limit  `json:"Limits"`
	// Changes lists the latest changes, oldest first.
	Changes []Change `json:"Changes"`
}

// Signal is the replica count that one Target field or trigger recommends.
type Signal struct {
	Name     string  `json:"Name"`
	Value    float64 `json:"Value"`
	Target   float64 `json:"Target"`
	Formula  string  `json:"Formula"`
	Replicas int     `json:"Replicas"`
	Unknown  string  `json:"Unknown,omitempty"`
}

// Limit is a rule that changed the recommended replica count.
type Limit struct {
	Name        string `json:"Name"`
	Replicas    int    `json:"Replicas"`
	Description string `json:"Words"`
}

// Change is one change of the number of replicas.
type Change struct {
	AgoMs  int64  `json:"AgoMs"`
	From   int    `json:"From"`
	To     int    `json:"To"`
	Reason string `json:"Reason"`
}

func (st *functionState) explainScaling(now time.Time) *Scaling {
	d := st.decision.Scaling
	if d == nil {
		return nil
	}
	s := &Scaling{
		Wanted: d.Wanted, Replicas: d.Replicas, Suggested: st.input.Spec.Scale.Suggest, Signals: []Signal{},
		Limits: []Limit{}, Changes: []Change{},
	}
	for _, one := range d.Signals {
		s.Signals = append(s.Signals, Signal{
			Name: one.Name, Value: one.Value, Target: one.Target, Formula: one.Formula(), Replicas: one.Replicas,
			Unknown: one.Unknown,
		})
	}
	for _, one := range d.Limits {
		s.Limits = append(s.Limits, Limit{Name: one.Name, Replicas: one.Replicas, Description: one.Describe()})
	}
	for _, one := range st.scaling.Changes() {
		s.Changes = append(s.Changes, Change{
			AgoMs: max(now.Sub(one.At), 0).Milliseconds(), From: one.From, To: one.To, Reason: one.Reason,
		})
	}
	return s
}
