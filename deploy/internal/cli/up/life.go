package up

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// startsWithin is how long a start may take before people want to know what it waits for.
const startsWithin = 5 * time.Second

// life is what was told of a function.
type life struct {
	wanted   int
	awake    bool
	troubles map[string]trouble // of replicas
}

// trouble is why a replica does not answer.
type trouble struct {
	text  string
	since time.Time
	told  bool
}

// see says what is new about a function.
func (l *life) see(now *wire.LocalWorkload, at time.Time) (all []string) {
	awake := slices.ContainsFunc(now.Replicas, func(r wire.LocalReplica) bool { return r.State == wire.LocalReady })
	troubles := map[string]trouble{}
	for _, r := range now.Replicas {
		before, had := l.troubles[r.Name]
		switch {
		case r.State == wire.LocalBackoff:
			if before.text != r.Detail {
				all = append(all, "is down: "+r.Detail)
			}
			troubles[r.Name] = trouble{text: r.Detail, told: true}
		case (r.State == wire.LocalStarting || r.State == wire.LocalNotReady) && r.Detail != "":
			if !had || before.text != r.Detail {
				before = trouble{text: r.Detail, since: at}
			}
			troubles[r.Name] = before
		}
	}
	switch {
	case awake && !l.awake:
		all = append(all, "is awake")
	case now.Wanted == 0 && l.wanted > 0 && !now.Restarting:
		all = append(all, "sleeps, and wakes with its next call")
	}
	l.wanted, l.awake, l.troubles = now.Wanted, awake, troubles
	return all
}

// late says what replicas have been waiting for too long.
func (l *life) late(at time.Time) (all []string) {
	for name, t := range l.troubles {
		if !t.told && at.Sub(t.since) >= startsWithin {
			t.told = true
			l.troubles[name] = t
			all = append(all, "is not ready yet: "+t.text)
		}
	}
	return all
}
