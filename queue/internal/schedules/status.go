package schedules

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// holds is when a function's calls were last held back. Every node follows it in the function table.
type holds struct {
	isPaused, isWaiting bool
	isStarting          bool
	pausedAt            time.Time // zero if the function was already paused when this node first saw it
	resumedAt           time.Time
	releasedAt          time.Time // the end of the last functiontable.Entry.WaitsForOthers
	startEndedAt        time.Time // when isStarting was last true
}

// after returns the holds after a change of the function.
func (h holds) after(e *functiontable.Entry, isNew bool, now time.Time) holds {
	isPaused := e.Record.GetPausedBy() != ""
	switch {
	case isPaused && !h.isPaused && !isNew:
		h.pausedAt = now
	case !isPaused && h.isPaused:
		h.resumedAt = now
	}
	if h.isWaiting {
		h.releasedAt = now
	}
	if h.isStarting {
		h.startEndedAt = now
	}
	h.isStarting = isStarting(e.Record)
	h.isPaused = isPaused
	h.isWaiting = e.WaitsForOthers()
	return h
}

// isStarting reports whether a function waits for a new replica, and has not failed to start. The scaler reports a
// failed start when such a replica exceeds the start timeout.
func isStarting(record *wire.FunctionRecord) bool {
	hasFailed := record.GetLastFailedStart() != nil || len(record.GetProblems()) > 0
	return !hasFailed && record.IsComingUp() && slices.ContainsFunc(record.GetReplicas(), func(r *wire.Replica) bool {
		state := r.GetState()
		isUnready := state == wire.ReplicaState_REPLICA_STATE_PENDING || state == wire.ReplicaState_REPLICA_STATE_STARTING
		return isUnready && !r.GetWasReady()
	})
}

// startingUntil returns until when a call that has waited since a given time was waiting for the function's start.
func (h holds) startingUntil(since, now time.Time) time.Time {
	until := h.startEndedAt
	if h.isStarting {
		until = now
	}
	return overdue.Earliest(until, since.Add(overdue.MaxExcusedWait)) // without a scaler, no start times out
}

// wasPausedAt reports whether t lies in the function's latest pause.
func (h holds) wasPausedAt(t time.Time) bool {
	return !t.Before(h.pausedAt) && (h.isPaused || t.Before(h.resumedAt))
}

func (s *Service) holdsOf(f *functiontable.Entry) holds {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holds[f.Record.GetName()]
}

// LeadingSince returns when this node became the leader.
func (s *Service) LeadingSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leadingSince.IsZero() {
		return time.Now()
	}
	return s.leadingSince
}

// Statuses returns the verdict on each schedule of each function. Only the leader's result is meaningful.
func (s *Service) Statuses(now time.Time) (statuses []overdue.Status) {
	for _, f := range s.config.Table.All() {
		for _, entry := range entriesOf(f) {
			statuses = append(statuses, s.statusOf(declared{entry, f}, now))
		}
	}
	slices.SortStableFunc(statuses, func(a, b overdue.Status) int { return cmp.Compare(a.Function, b.Function) })
	return statuses
}

// storedState is what the state machine knows about a schedule.
type storedState struct {
	record *wire.CallSchedule
	call   fsm.Call // the latest; zero if there is none, or it is no longer stored
	// busyUntil is the last time at which the function was known to work on other calls.
	busyUntil time.Time
}

func (s *Service) read(id schedule.ID, now time.Time) (stored storedState) {
	s.config.Node.View(func(m *fsm.Machine) {
		stored.record = fsm.StateOf[*schedule.State](m).Get(id)
		if last := stored.record.GetLastCall(); len(last) > 0 {
			stored.call, _ = m.Call(raftcmd.ID(last))
		}
		stored.busyUntil = time.UnixMilli(m.LastAttemptUnixMs(stored.call.Function))
		if counters := m.CountersOf(stored.call.Function); counters.Running+counters.Awaiting > 0 {
			stored.busyUntil = now
		}
	})
	return stored
}

func (s *Service) statusOf(d declared, now time.Time) overdue.Status {
	id := idOf(d.owner.Record, d.ScheduledCall)
	status := overdue.Status{ID: id, Function: d.owner.Record.GetName(), Schedule: d.Schedule}
	stored := s.read(id, now)
	handled := s.LeadingSince()
	if stored.record != nil {
		handled = d.handledThrough(stored.record)
	}
	times, _ := cron.Parse(d.Schedule, d.TimeZone) // an invalid entry is never due
	progress := s.progressOf(d, times, handled, stored, now)
	status.DueAt = times.Next(handled)
	isUnfinished := schedule.HasUnfinishedCall(stored.record)
	if isUnfinished || progress.Last.IsFailing() {
		status.DueAt = handled
		s.mu.Lock()
		earlier, ok := s.earlierFailures[id]
		s.mu.Unlock()
		if ok {
			status.DueAt = earlier.DueAt
			progress.Last = cmp.Or(progress.Last, earlier.Verdict)
		}
	}
	status.Verdict = overdue.Judge(progress, now)
	return status
}

// progressOf returns what has become of the schedule's latest call, and of the due times after it.
func (s *Service) progressOf(
	d declared, times cron.Schedule, handled time.Time, stored storedState, now time.Time,
) (p overdue.Progress) {
	switch result := stored.record.GetResult(); fsm.State(result.GetState()) {
	case fsm.Dead:
		p.Last = overdue.Verdict{Cause: overdue.Failed, Detail: describeResult(result)}
	case fsm.Cancelled:
		p.Last = overdue.Verdict{Cause: overdue.Cancelled}
	}
	call := &stored.call
	holds := s.holdsOf(d.owner)
	isWaiting := call.State == fsm.Queued || call.State == fsm.Delayed
	refusal := call.LastError
	if call.LastStatus >= http.StatusBadRequest { // the error of a busy response has a delay that keeps changing
		refusal = fmt.Sprintf("status %d", call.LastStatus)
	}
	refusal = strings.ToValidUTF8(refusal, "?")
	skipped, due := overdue.Unhandled(times, d.deadline(), handled, now)
	// What becomes of a call that was unfinished at the skipped time decides about that time too.
	isMadeUpFor := schedule.HasUnfinishedCall(stored.record) || call.FinishedUnixMs >= skipped.UnixMilli()
	p.WasSkipped = !skipped.IsZero() && !isMadeUpFor && !holds.wasPausedAt(skipped.Add(d.deadline()))
	if s.config.Table.IsHeldBack(d.owner) {
		return p
	}
	couldStartAt := overdue.Latest(holds.releasedAt, s.startedAt)
	switch {
	case isWaiting && refusal != "" && !cmp.Or(due, skipped).IsZero():
		p.Refusal = overdue.Verdict{Cause: overdue.Refused, Detail: refusal, Run: callid.ID(call.ID).String()}
	case isWaiting:
		couldStartAt = overdue.Latest(couldStartAt, time.UnixMilli(max(call.EnqueuedUnixMs, call.NextAttemptUnixMs)))
		p.Wait = overdue.Wait{
			CouldStartAt: overdue.Latest(couldStartAt, stored.busyUntil, holds.startingUntil(couldStartAt, now)),
			Reason:       explainNoReplica(d.owner.Record),
			Run:          callid.ID(call.ID).String(),
		}
	case !due.IsZero() && !schedule.HasUnfinishedCall(stored.record):
		p.Wait = overdue.Wait{
			CouldStartAt: overdue.Latest(couldStartAt, due, time.UnixMilli(call.FinishedUnixMs)),
			Reason:       s.obstacle(d.owner.Record),
		}
	}
	return p
}

// describeResult returns how the latest attempt ended, or "" if there has been none.
func describeResult(result *wire.CallScheduleResult) string {
	if text := result.GetError(); len(text) > 0 {
		return strings.ToValidUTF8(string(text), "?")
	}
	if result.GetStatus() == 0 {
		return ""
	}
	return fmt.Sprintf("status %d", result.GetStatus())
}

// explainNoReplica returns the platform's reason why a function takes no calls, or "" if it gives none.
func explainNoReplica(record *wire.FunctionRecord) string {
	reasons := slices.Concat(record.GetProblems(), record.GetObstacles())
	for _, replica := range record.GetReplicas() {
		reasons = append(reasons, replica.GetDetail())
	}
	return cmp.Or(append(reasons, record.GetReason())...)
}
