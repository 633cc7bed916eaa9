package function

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Annotations of exclusive groups, of which at most one member runs at a time. See Group.
const (
	AnnotationExclusiveGroup   = "SlimFaas/ExclusiveGroup"
	AnnotationExclusiveMinStay = "SlimFaas/ExclusiveMinStay"
	AnnotationExclusiveMaxWait = "SlimFaas/ExclusiveMaxWait"
)

// The defaults leave time for a drain, a stop and a start within the default timeout of a sync call.
const (
	defaultMinStay = 10 * time.Second
	defaultMaxWait = 20 * time.Second
)

// Group is a function's membership in an exclusive group.
type Group struct {
	// Name identifies the group within the function's namespace.
	Name string `json:"Name"`
	// MinStay is how long the function keeps the group once it is ready, even if other members are waiting.
	MinStay time.Duration `json:"MinStay"`
	// MaxWait is how long the function waits before the running member must stop taking new calls.
	MaxWait time.Duration `json:"MaxWait"`
}

// readGroup reads the annotations of an exclusive group, and reports the settings in spec that contradict them.
// It returns nil if the function is in no group.
func (a annotationSet) readGroup(spec *Specification) *Group {
	minStay, maxWait := a.readDuration(AnnotationExclusiveMinStay), a.readDuration(AnnotationExclusiveMaxWait)
	name, ok := a.text(AnnotationExclusiveGroup)
	if !ok {
		if minStay > 0 || maxWait > 0 {
			a.diag.addWarning("%s and %s have no effect without %s",
				AnnotationExclusiveMinStay, AnnotationExclusiveMaxWait, AnnotationExclusiveGroup)
		}
		return nil
	}
	if !ValidName(name) {
		a.diag.addProblem(AnnotationExclusiveGroup, name, "one name of lowercase letters, digits, '_', '.' and '-', "+
			"such as gpu0")
		return nil
	}
	refuse := func(key, value, expected, reason string) {
		a.diag.addProblem(key, value, "%s in an exclusive group (%s), because %s", expected, AnnotationExclusiveGroup, reason)
	}
	const oneReplica = "only one replica of the group may run"
	if mode, _ := a.text(AnnotationSleepMode); strings.EqualFold(mode, "pause") {
		refuse(AnnotationSleepMode, mode, "stop", "a paused container keeps its memory and devices")
	}
	refuseMinimums := func(idleKey string, idle int, activeKey string, active int) {
		if idle > 0 {
			refuse(idleKey, strconv.Itoa(idle), "0", "each member must stop for the others")
		}
		if active > 1 {
			refuse(activeKey, strconv.Itoa(active), "1", oneReplica)
		}
	}
	activeKey := AnnotationReplicasAtStart
	if _, isSet := a.text(AnnotationMinActiveReplicas); isSet {
		activeKey = AnnotationMinActiveReplicas
	}
	refuseMinimums(spec.ReplicasMinKey(), spec.ReplicasMin, activeKey, spec.ReplicasAtStart)
	const rule = AnnotationSchedule + ".Default.ScaleDownTimeout[]."
	idle, active := spec.HighestScheduledMinimums()
	refuseMinimums(rule+"MinIdleReplicas", idle, rule+"MinActiveReplicas", active)
	switch scale := spec.Scale; {
	case scale == nil:
	case scale.ReplicaMax != nil && *scale.ReplicaMax > 1:
		refuse(AnnotationScale+".ReplicaMax", strconv.Itoa(*scale.ReplicaMax), "1", oneReplica)
	case scale.ReplicaMax == nil && (scale.Target != nil || len(scale.Triggers) > 0):
		refuse(AnnotationScale+".ReplicaMax", "", "1", oneReplica)
	}
	return &Group{Name: name, MinStay: cmp.Or(minStay, defaultMinStay), MaxWait: cmp.Or(maxWait, defaultMaxWait)}
}

// readWakeGroup reads SlimFaas/WakeGroup. It returns "" if the annotation is absent or invalid.
func (a annotationSet) readWakeGroup() string {
	name, ok := a.text(AnnotationWakeGroup)
	if !ok {
		return ""
	}
	if !ValidName(name) {
		a.diag.addProblem(AnnotationWakeGroup, name, "one name of lowercase letters, digits, '_', '.' and '-', "+
			"such as preview-42")
		return ""
	}
	if _, isExclusive := a.text(AnnotationExclusiveGroup); isExclusive {
		a.diag.addProblem(AnnotationWakeGroup, name, "no wake group for a member of an exclusive group (%s), because "+
			"it runs only in its turn; remove one of the two annotations", AnnotationExclusiveGroup)
		return ""
	}
	return name
}

// GroupID identifies an exclusive group or a wake group.
type GroupID struct{ Namespace, Name string }

// NeededMember returns the member of an exclusive group that must run for the named function to work, or "". That
// is the function itself, or one of its direct or indirect dependencies. It fails if the function needs two members,
// even of different groups, whose turns might never coincide. lookup returns a function's namespace and
// specification, which is nil if the name is unknown.
func NeededMember(
	name string, lookup func(name string) (namespace string, spec *Specification),
) (member string, group GroupID, err error) {
	needed := []string{name}
	for i := 0; i < len(needed); i++ {
		namespace, spec := lookup(needed[i])
		if spec == nil {
			continue
		}
		for _, dependency := range spec.DependsOn {
			if !slices.Contains(needed, dependency) {
				needed = append(needed, dependency)
			}
		}
		if spec.Group == nil {
			continue
		}
		id := GroupID{namespace, spec.Group.Name}
		if member == "" {
			member = needed[i]
			group = id
			continue
		}
		obstacle := "their exclusive groups take turns independently"
		if id == group {
			obstacle = "both are in the exclusive group " + id.Name
		}
		return "", GroupID{}, fmt.Errorf("%s: %s and %s would have to run at the same time, but %s; remove a "+
			"dependency, or take one of them out of its group", AnnotationDependsOn, member, needed[i], obstacle)
	}
	return member, group, nil
}
