package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// factState holds the facts for scalers, and the installation's id.
type factState struct {
	installation string
	activity     map[string]int64
	overrides    map[string]Override
}

func applyFacts(a *application, c raftcmd.Command) (r Result, known bool) {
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

func loadFacts(m *Machine, o Op) (known bool, err error) {
	switch o.Bucket {
	case BucketMeta:
		if string(o.Key) == string(keyInstallation) {
			m.installation = string(o.Value)
			return true, nil
		}
		return true, m.decodeState(o.Value)
	case BucketActivity:
		m.activity[m.intern(string(o.Key)).name], err = decodeTime(o.Value)
		return true, err
	case BucketOverride:
		override, err := decodeOverride(o.Key, o.Value)
		m.overrides[override.Function] = override
		return true, err
	default:
		return false, nil
	}
}

func (a *application) setInstallation(c raftcmd.SetInstallation) Result {
	switch a.installation {
	case "":
		if c.ID == "" {
			return Result{Code: Invalid, Detail: "installation id is empty"}
		}
		a.Machine.installation = c.ID
		a.put(BucketMeta, keyInstallation, []byte(c.ID))
		a.changes = append(a.changes, Change{Topic: TopicInstallation})
		return Result{}
	case c.ID:
		return Result{Repeated: true}
	default:
		return Result{Code: Conflict, Detail: "installation is " + a.installation}
	}
}

// endOverrides ends the overrides whose time is up.
func (a *application) endOverrides() {
	for _, name := range sortedKeys(a.overrides) {
		if o := a.overrides[name]; o.UntilUnixMs <= a.now {
			a.endOverride(o)
		}
	}
}

func (a *application) recordActivity(c raftcmd.RecordActivity) Result {
	for _, activity := range c.Activities {
		if activity.Function == "" {
			continue
		}
		if known, ok := a.activity[activity.Function]; ok && known >= activity.AtUnixMs {
			continue
		}
		a.activity[a.intern(activity.Function).name] = activity.AtUnixMs
		a.put(BucketActivity, []byte(activity.Function), encodeTime(activity.AtUnixMs))
	}
	return Result{}
}

func (a *application) setOverride(c raftcmd.SetOverride) Result {
	if c.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	o := Override{Function: c.Function, Replicas: c.Replicas, UntilUnixMs: c.UntilUnixMs}
	if c.Replicas < 0 {
		if _, ok := a.overrides[c.Function]; !ok {
			return Result{Code: NotFound, Detail: "no override"}
		}
		a.endOverride(o)
		return Result{}
	}
	a.overrides[o.Function] = o
	a.put(BucketOverride, []byte(o.Function), encodeOverride(o))
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
	return Result{}
}

func (a *application) endOverride(o Override) {
	delete(a.overrides, o.Function)
	a.remove(BucketOverride, []byte(o.Function))
	o.Replicas = -1
	a.changes = append(a.changes, Change{Topic: TopicOverride, Override: &o})
}
