package fsm

import (
	"iter"
	"maps"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// HostOverridePrefix starts the names of the overrides in which package hosts stores host names. No function can
// have such a name.
const HostOverridePrefix = "host/"

// scalerState holds what the queue stores on behalf of the scalers, which start and stop replicas: when each
// function was last active, and its override, a replica count set by an operator. It also holds the ID of
// this SlimFaas installation.
type scalerState struct {
	installationID string
	// lastActivityMs (in Unix milliseconds) and overrides are keyed by function name.
	lastActivityMs map[string]int64
	overrides      map[string]Override
	// hostOverrides may be many, so they are kept out of the way of those who read all overrides.
	hostOverrides map[string]Override
}

// overridesFor returns the map that holds the override with this name.
func (s *scalerState) overridesFor(name string) map[string]Override {
	if strings.HasPrefix(name, HostOverridePrefix) {
		return s.hostOverrides
	}
	return s.overrides
}

// HostOverrides yields the overrides with HostOverridePrefix, which Overrides omits, in no particular order.
func (m *Machine) HostOverrides() iter.Seq[Override] { return maps.Values(m.hostOverrides) }

// applyScalerCommand applies c if it is a command for scalerState, or RewindClock, which sets the state
// machine's replicated time back. handled is false for all other commands.
func applyScalerCommand(a *applier, c raftcmd.Command) (r Result, handled bool) {
	switch c := c.(type) {
	case raftcmd.RecordActivity:
		return a.recordActivity(c), true
	case raftcmd.SetOverride:
		return a.setOverride(c), true
	case raftcmd.RewindClock:
		return a.rewindClock(c), true
	case raftcmd.SetInstallation:
		return a.setInstallation(c), true
	default:
		return Result{}, false
	}
}

// loadScalerRecord restores into m the stored record whose bucket, key and value are in o. handled is false
// if the record is not metadata, an activity time or an override.
func loadScalerRecord(m *Machine, o Op) (handled bool, err error) {
	switch o.Bucket {
	case BucketMeta:
		if string(o.Key) == string(metaKeyInstallation) {
			m.installationID = string(o.Value)
			return true, nil
		}
		if string(o.Key) == MetaKeyOrdering {
			m.usesOrderingKeys = true
			return true, nil
		}
		return true, m.decodeMetadata(o.Value)
	case BucketActivity:
		// internFunction returns the function's state, creating it if necessary. Using its name as the key
		// avoids a second copy of the string.
		m.lastActivityMs[m.internFunction(string(o.Key)).name], err = decodeTime(o.Value)
		return true, err
	case BucketOverride:
		override, err := decodeOverride(o.Key, o.Value)
		m.overridesFor(override.Function)[override.Function] = override
		return true, err
	default:
		return false, nil
	}
}

// setInstallation stores the ID that identifies this SlimFaas installation. It can be set only once.
func (a *applier) setInstallation(c raftcmd.SetInstallation) Result {
	switch a.installationID {
	case "":
		if c.ID == "" {
			return Result{Code: Invalid, Detail: "installation id is empty"}
		}
		a.Machine.installationID = c.ID
		a.putRecord(BucketMeta, metaKeyInstallation, []byte(c.ID))
		a.changes = append(a.changes, Change{Topic: TopicInstallation})
		return Result{}
	case c.ID:
		return Result{IsDuplicate: true}
	default:
		return Result{Code: Conflict, Detail: "installation is " + a.installationID}
	}
}

// expireOverrides removes the overrides that have expired.
func (a *applier) expireOverrides() {
	expired := map[string]Override{}
	for _, overrides := range []map[string]Override{a.overrides, a.hostOverrides} {
		for name, o := range overrides {
			if o.UntilUnixMs <= a.nowMs {
				expired[name] = o
			}
		}
	}
	for _, name := range sortedKeys(expired) {
		a.removeOverride(expired[name])
	}
}

func (a *applier) recordActivity(c raftcmd.RecordActivity) Result {
	for _, activity := range c.Activities {
		if activity.Function == "" {
			continue
		}
		if lastActiveMs, ok := a.lastActivityMs[activity.Function]; ok && lastActiveMs >= activity.AtUnixMs {
			continue
		}
		a.lastActivityMs[a.internFunction(activity.Function).name] = activity.AtUnixMs
		a.putRecord(BucketActivity, []byte(activity.Function), encodeTime(activity.AtUnixMs))
	}
	return Result{}
}

// setOverride stores the replica count that an operator has set for a function. A negative count removes it.
func (a *applier) setOverride(c raftcmd.SetOverride) Result {
	if c.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	o := Override{Function: c.Function, Replicas: c.Replicas, UntilUnixMs: c.UntilUnixMs}
	if c.Replicas < 0 {
		if _, ok := a.overridesFor(c.Function)[c.Function]; !ok {
			return Result{Code: NotFound, Detail: "no override"}
		}
		a.removeOverride(o)
		return Result{}
	}
	a.overridesFor(o.Function)[o.Function] = o
	a.putRecord(BucketOverride, []byte(o.Function), encodeOverride(o))
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
	return Result{}
}

func (a *applier) removeOverride(o Override) {
	delete(a.overridesFor(o.Function), o.Function)
	a.deleteRecord(BucketOverride, []byte(o.Function))
	o.Replicas = -1 // tells watchers that the override was removed
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
}
