package dashboard

import (
	"strings"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// heardWithin is how long an edge that has just begun may take to hear the leading scaler.
const heardWithin = 3 * wire.DigestEvery

// facts of the system for the rule of troubles. answer is the queue's recent answer, or nil.
func (l *Collector) facts(system System, answer *wire.DemandReport, now time.Time) health.Facts {
	facts := health.Facts{
		NoTable: !system.Synced, NoLeader: system.Asked && system.Queue == "",
		NoScaler: system.Scaler == "" && now.Sub(l.Began) > heardWithin, Unwatched: answer.GetUnwatched(),
	}
	for _, m := range answer.GetMembers() {
		facts.Nodes = append(facts.Nodes, health.Node{
			Name: m.GetName(), Voter: m.GetVoter(), Silent: time.Duration(m.GetSilentMs()) * time.Millisecond,
			ClockSkew: time.Duration(m.GetClockSkewMs()) * time.Millisecond,
		})
	}
	if store := answer.GetFullDataStore(); store != nil {
		facts.FullStore = &health.FullStore{
			CapacityBytes: store.GetCapacityBytes(), LimitedByDisk: store.GetLimitedByDisk(), Refusing: store.GetRefusing(),
		}
	}
	for _, s := range answer.GetLateSchedules() {
		facts.Schedules = append(facts.Schedules, health.LateSchedule{
			Job: s.GetJob(), Schedule: s.GetSchedule(), Running: s.GetRunning(), Failure: s.GetFailure(),
			Overdue: time.Duration(s.GetOverdueMs()) * time.Millisecond,
		})
	}
	return facts
}

// factsOf a function for the rule of troubles. recent says whether the async calls are still as the queue has told.
func factsOf(f *replica.Function, work *sum, async waiting, recent bool) health.Function {
	record, course := f.Record(), f.Course()
	facts := health.Function{
		Name: f.Name(), Problems: strings.Join(record.GetProblems(), "; "), Crash: course.Crash,
		StartingSince: course.StartingSince, UsualStart: course.Usual, ReadySince: course.ReadySince,
		StartSeen: course.StartSeen, Calls: work.outcomes, ParkedSince: work.parkedSince,
		Running: async.running, Awaiting: async.awaiting, Dead: async.dead,
	}
	if all := obstacles(record); len(all) > 0 {
		facts.Obstacle = all[0]
	}
	switch {
	case !course.StartingSince.IsZero() && len(f.Ready()) > 0:
		facts.StartingSince = time.Time{} // a replica takes sync calls before its orchestrator calls it ready
	case f.PausedBy() != "": // async calls are meant to wait
	case recent && !work.partly: // else the calls may move, and this edge has not heard of it
		facts.DueSince = async.since
	}
	return facts
}

// obstacles are what keeps the replicas of a function from taking calls, in the words of those who know.
func obstacles(record *wire.FunctionRecord) (all []string) {
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			if text := r.GetDetail(); text != "" {
				all = append(all, text)
			}
		}
	}
	all = append(all, record.GetObstacles()...)
	if awaited := record.GetAwaited(); len(awaited) > 0 {
		all = append(all, "it waits for "+strings.Join(awaited, ", "))
	}
	return all
}

// judge gives a snapshot its troubles.
func (p *Snapshot) judge(facts health.Facts, now time.Time) {
	p.found = health.Find(facts, now)
	p.Troubles = health.Short(p.found)
	worst := health.Worst(p.found)
	for i := range p.Functions {
		row := &p.Functions[i]
		if t, has := worst[row.Name]; has {
			row.Trouble, row.TroubleText = t.Kind, t.Text
		}
	}
}
