package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// scalerState holds what the queue stores on behalf of the scalers: each function's last activity and replica
// override. It also holds the installation ID.
type scalerState struct {
	installation   string
	lastActivityMs map[string]int64
	overrides      map[string]Override
}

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

func loadScalerRecord(m *Machine, o Op) (handled bool, err error) {
	switch o.Bucket {
	case BucketMeta:
		if string(o.Key) == string(metaKeyInstallation) {
			m.installation = string(o.Value)
			return true, nil
		}
		return true, m.decodeState(o.Value)
	case BucketActivity:
		m.lastActivityMs[m.internFunction(string(o.Key)).name], err = decodeTime(o.Value)
		return true, err
	case BucketOverride:
		override, err := decodeOverride(o.Key, o.Value)
		m.overrides[override.Function] = override
		return true, err
	default:
		return false, nil
	}
}

func (a *applier) setInstallation(c raftcmd.SetInstallation) Result {
	switch a.installation {
	case "":
		if c.ID == "" {
			return Result{Code: Invalid, Detail: "installation id is empty"}
		}
		a.Machine.installation = c.ID
		a.putRecord(BucketMeta, metaKeyInstallation, []byte(c.ID))
		a.changes = append(a.changes, Change{Topic: TopicInstallation})
		return Result{}
	case c.ID:
		return Result{Repeated: true}
	default:
		return Result{Code: Conflict, Detail: "installation is " + a.installation}
	}
}

// expireOverrides removes the overrides that have expired.
func (a *applier) expireOverrides() {
	for _, name := range sortedKeys(a.overrides) {
		if o := a.overrides[name]; o.UntilUnixMs <= a.nowMs {
			a.removeOverride(o)
		}
	}
}

func (a *applier) recordActivity(c raftcmd.RecordActivity) Result {
	for _, activity := range c.Activities {
		if activity.Function == "" {
			continue
		}
		if last, ok := a.lastActivityMs[activity.Function]; ok && last >= activity.AtUnixMs {
			continue
		}
		a.lastActivityMs[a.internFunction(activity.Function).name] = activity.AtUnixMs
		a.putRecord(BucketActivity, []byte(activity.Function), encodeTime(activity.AtUnixMs))
	}
	return Result{}
}

func (a *applier) setOverride(c raftcmd.SetOverride) Result {
	if c.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	o := Override{Function: c.Function, Replicas: c.Replicas, UntilUnixMs: c.UntilUnixMs}
	if c.Replicas < 0 {
		if _, ok := a.overrides[c.Function]; !ok {
			return Result{Code: NotFound, Detail: "no override"}
		}
		a.removeOverride(o)
		return Result{}
	}
	a.overrides[o.Function] = o
	a.putRecord(BucketOverride, []byte(o.Function), encodeOverride(o))
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
	return Result{}
}

func (a *applier) removeOverride(o Override) {
	delete(a.overrides, o.Function)
	a.deleteRecord(BucketOverride, []byte(o.Function))
	o.Replicas = -1
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
}
