package rpc

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobs "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// mostLate bounds the late schedules of one answer.
const mostLate = 1000

// standing is how far a schedule has come, copied out of the state.
type standing struct {
	mark
	job     string
	text    []byte
	running bool
	failure string
}

// mark is a schedule with the last instant whose run has succeeded. The next instant follows from both.
type mark struct {
	id   raftcmd.ID
	done int64
}

// lateSchedules are those that were due, and have not succeeded since. The edges judge which of them is a trouble.
func (s *Server) lateSchedules(now time.Time) []*wire.LateSchedule {
	var all []standing
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil {
			all = standings(state.Schedules(), state.Jobs())
		}
	})
	return s.instants.late(all, now)
}

func standings(schedules []*wire.JobSchedule, runs map[string]*jobs.Job) []standing {
	ended, running, seen := map[string]*wire.JobRun{}, map[string]bool{}, map[string]bool{}
	all := make([]standing, len(schedules))
	for i, one := range schedules {
		name, done := one.GetJob(), one.GetDoneUnixMs()
		if j := runs[name]; j != nil && one.GetLastUnixMs() > done && !seen[name] {
			seen[name] = true
			for _, run := range j.Begun {
				running[string(run.GetSchedule())] = true
			}
			for _, run := range j.Ended {
				if run.GetInstantUnixMs() > ended[string(run.GetSchedule())].GetInstantUnixMs() {
					ended[string(run.GetSchedule())] = run
				}
			}
		}
		all[i] = standing{
			mark: mark{raftcmd.ID(one.GetId()), done}, job: name, text: one.GetSchedule(),
			running: running[string(one.GetId())],
		}
		if run := ended[string(one.GetId())]; run.GetInstantUnixMs() > done {
			all[i].failure = cmp.Or(run.GetDetail(), strings.ToLower(job.StateOf(run)))
		}
	}
	return all
}

// instants remembers when schedules are due: each live page asks twice a second, and there may be 20,000 to parse.
type instants struct {
	mu    sync.Mutex
	known map[mark]nextInstant // of the last question
}

type nextInstant struct {
	fields string
	at     time.Time // zero: never
}

func (k *instants) late(all []standing, now time.Time) []*wire.LateSchedule {
	k.mu.Lock()
	defer k.mu.Unlock()
	known := make(map[mark]nextInstant, len(all))
	var failed, others []*wire.LateSchedule
	for _, one := range all {
		next, ok := k.known[one.mark]
		if !ok {
			next = one.next()
		}
		known[one.mark] = next
		if next.at.IsZero() || next.at.After(now) {
			continue
		}
		late := &wire.LateSchedule{
			Job: one.job, Schedule: next.fields, OverdueMs: uint64(now.Sub(next.at).Milliseconds()),
			Running: one.running, Failure: one.failure,
		}
		if one.failure != "" {
			failed = append(failed, late)
		} else {
			others = append(others, late)
		}
	}
	k.known = known
	slices.SortStableFunc(others, func(a, b *wire.LateSchedule) int {
		return cmp.Compare(b.GetOverdueMs(), a.GetOverdueMs())
	})
	late := slices.Concat(failed, others)
	return late[:min(len(late), mostLate)]
}

func (s standing) next() nextInstant {
	schedule, err := job.ParseSchedule(s.text)
	if err != nil {
		return nextInstant{} // it was read when it was accepted
	}
	due, err := schedule.Check()
	if err != nil {
		return nextInstant{}
	}
	return nextInstant{fields: schedule.Schedule, at: due.Next(time.UnixMilli(s.done))}
}
