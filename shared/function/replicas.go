package function

import (
	"cmp"
	"time"
)

// The names that SlimFaas for .NET prefers for AnnotationReplicasMin and AnnotationReplicasAtStart. They take
// precedence.
const (
	AnnotationMinIdleReplicas   = "SlimFaas/MinIdleReplicas"
	AnnotationMinActiveReplicas = "SlimFaas/MinActiveReplicas"
)

// readMinimums reads the replica counts of an idle and of an active function into spec, which has the defaults.
func (a annotationSet) readMinimums(spec *Specification) {
	var key string
	spec.ReplicasAtStart, _ = a.readMinimum(AnnotationMinActiveReplicas, AnnotationReplicasAtStart, spec.ReplicasAtStart)
	spec.ReplicasMin, key = a.readMinimum(AnnotationMinIdleReplicas, AnnotationReplicasMin, spec.ReplicasMin)
	if spec.ReplicasMin > 0 && key != AnnotationReplicasMin {
		spec.ReplicasMinFrom = key
	}
}

// readMinimum returns a replica count that has two names, and the name that applies. An invalid value under the
// preferred name does not stop the function, because deployed functions may have one.
func (a annotationSet) readMinimum(preferredKey, otherKey string, defaultValue int) (replicas int, key string) {
	a.diag.tolerateProblemsOf("it is ignored", func() { replicas = a.whole(preferredKey, -1, atLeast(0, "")) })
	if replicas < 0 {
		return a.whole(otherKey, defaultValue, atLeast(0, "")), otherKey
	}
	if text, isSet := a.text(otherKey); isSet {
		if other, isValid := atLeast(0, "").parse(text); !isValid || other != replicas {
			a.diag.addWarning("%s is ignored, because %s takes precedence; remove one of them", otherKey, preferredKey)
		}
	}
	return replicas, preferredKey
}

// readWindowMinimum is like readMinimum for a rule of a schedule. It returns nil if the rule has neither field.
func readWindowMinimum(rule section, preferredName, otherName string) (replicas *int) {
	rule.diag.tolerateProblemsOf("it is ignored", func() {
		replicas = cmp.Or(rule.optionalWhole(preferredName, atLeast(0, "")), rule.optionalWhole(otherName, atLeast(0, "")))
	})
	return replicas
}

// At returns the specification with the ReplicasMin and ReplicasAtStart that its schedule sets at this time. The result
// may be s itself.
func (s *Specification) At(now time.Time) *Specification {
	rule := s.Schedule.ruleAt(now)
	if rule == nil || (rule.MinIdleReplicas == nil && rule.MinActiveReplicas == nil) {
		return s
	}
	current := *s
	if rule.MinIdleReplicas != nil {
		current.ReplicasMin = *rule.MinIdleReplicas
		current.ReplicasMinFrom = "the minimum in " + AnnotationSchedule
	}
	if rule.MinActiveReplicas != nil {
		current.ReplicasAtStart = *rule.MinActiveReplicas
	}
	return &current
}

// ReplicasMinKey names what sets ReplicasMin, for messages.
func (s *Specification) ReplicasMinKey() string {
	return cmp.Or(s.ReplicasMinFrom, AnnotationReplicasMin)
}

// ActiveReplicas returns how many replicas a wake starts, and an active function has at least: ReplicasAtStart, but
// no fewer than ReplicasMin and 1.
func (s *Specification) ActiveReplicas() int { return max(s.ReplicasAtStart, s.ReplicasMin, 1) }

// HighestScheduledMinimums returns the highest idle and active minimum among the schedule's rules, or zeros.
func (s *Specification) HighestScheduledMinimums() (idle, active int) {
	for _, rule := range s.Schedule.Default.ScaleDownTimeout {
		idle = max(idle, *cmp.Or(rule.MinIdleReplicas, new(0)))
		active = max(active, *cmp.Or(rule.MinActiveReplicas, new(0)))
	}
	return idle, active
}
