package job

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Schedules returns all schedules, sorted by position. The caller must not modify or retain them.
func (s *State) Schedules() []*wire.JobSchedule { return s.schedules }

// SchedulesAfter returns the schedules whose position is higher than the given one.
func (s *State) SchedulesAfter(position uint64) []*wire.JobSchedule {
	i, _ := slices.BinarySearchFunc(s.schedules, position+1, func(sched *wire.JobSchedule, position uint64) int {
		return cmp.Compare(sched.GetPosition(), position)
	})
	return s.schedules[i:]
}

// Schedule returns the schedule with the given ID, or nil. The caller must not modify or retain it.
func (s *State) Schedule(id []byte) *wire.JobSchedule {
	if len(id) != len(raftcmd.ID{}) {
		return nil
	}
	return s.schedulesByID[raftcmd.ID(id)]
}

// HasUnfinishedRun reports whether the schedule's latest run is unfinished.
func (s *State) HasUnfinishedRun(schedule *wire.JobSchedule) bool {
	run := s.LastRun(schedule)
	return run != nil && !isFinished(run)
}

// LastRun returns the schedule's latest run, or nil if there is none or it has been deleted. The caller must
// not modify or retain the run.
func (s *State) LastRun(schedule *wire.JobSchedule) *wire.JobRun {
	return s.findRun(schedule.GetLastRun())
}

var unknownScheduleResult = fsm.Result{Code: fsm.NotFound, Detail: "there is no such schedule"}

// SchedulesWithKey returns the schedules with the given idempotency key that a caller of the given kind may
// replace. External callers without an API key may replace only schedules that were created by such callers.
// The result must not be modified or retained.
func (s *State) SchedulesWithKey(key []byte, callerKind wire.CallerKind) (matching []*wire.JobSchedule) {
	const external = wire.CallerKind_CALLER_KIND_OUTSIDE
	for _, sched := range s.schedules {
		if len(key) > 0 && bytes.Equal(sched.GetKey(), key) && (callerKind != external || sched.GetCallerKind() == external) {
			matching = append(matching, sched)
		}
	}
	return matching
}

// putSchedules adds the schedules atomically. If they have an idempotency key, they replace the stored
// schedules with that key. Here and below, e is the Raft log entry being applied, through which records are
// written.
func (s *State) putSchedules(e *fsm.Entry, c *wire.JobPut) fsm.Result {
	for _, sched := range c.GetSchedules() {
		if len(sched.GetId()) != len(raftcmd.ID{}) || sched.GetJob() == "" {
			return fsm.Result{Code: fsm.Invalid, Detail: "a schedule needs an id of 16 bytes and a job"}
		}
	}
	if len(c.GetSchedules()) > 0 && len(c.GetSchedules()[0].GetKey()) > 0 {
		return s.putSchedulesWithKey(e, c.GetSchedules())
	}
	for _, sched := range c.GetSchedules() {
		sched.Configured = false // submitted through the API, not part of the job configuration
		s.addSchedule(e, sched)
	}
	return fsm.Result{}
}

// putSchedulesWithKey makes schedules the only ones with their idempotency key. Their IDs are derived from
// the key and their content, so a schedule that already exists is kept, together with its last due time.
func (s *State) putSchedulesWithKey(e *fsm.Entry, schedules []*wire.JobSchedule) fsm.Result {
	key, callerKind := schedules[0].GetKey(), schedules[0].GetCallerKind()
	shouldKeep := make(map[*wire.JobSchedule]bool, len(schedules))
	for _, sched := range schedules {
		sched.Configured = false
		// Replaces is the ID of a schedule with the same key whose progress the new one inherits. It is not
		// stored.
		predecessor := s.Schedule(sched.GetReplaces())
		sched.Replaces = nil
		if predecessor != nil && !bytes.Equal(predecessor.GetKey(), key) {
			predecessor = nil
		}
		existing := s.schedulesByID[raftcmd.ID(sched.GetId())]
		if existing == nil {
			s.addSchedule(e, sched)
			existing = sched
			if predecessor != nil {
				// Continue where the replaced schedule stopped: its last due time, last run and last success.
				sched.LastUnixMs, sched.LastRun = predecessor.GetLastUnixMs(), predecessor.GetLastRun()
				sched.SucceededUnixMs, sched.DoneUnixMs = predecessor.GetSucceededUnixMs(), predecessor.GetDoneUnixMs()
				s.saveSchedule(e, sched)
			}
		} else {
			s.updateScheduleOwner(e, existing, key, callerKind)
		}
		shouldKeep[existing] = true
	}
	isReplaced := map[*wire.JobSchedule]bool{}
	for _, sched := range s.SchedulesWithKey(key, callerKind) {
		isReplaced[sched] = !shouldKeep[sched]
	}
	s.deleteSchedulesFunc(e, func(sched *wire.JobSchedule) bool { return isReplaced[sched] })
	return fsm.Result{ID: raftcmd.ID(schedules[0].GetId())}
}

// updateScheduleOwner updates an existing schedule that has been submitted again. It adds the key if the
// schedule has none, as happens while some cluster member is too old to support keys. If the schedule was
// created by an external caller without an API key, it also takes the new caller's kind.
func (s *State) updateScheduleOwner(e *fsm.Entry, existing *wire.JobSchedule, key []byte, callerKind wire.CallerKind) {
	const external = wire.CallerKind_CALLER_KIND_OUTSIDE
	newCallerKind := existing.GetCallerKind()
	if newCallerKind == external {
		newCallerKind = callerKind
	}
	if len(existing.GetKey()) == 0 || newCallerKind != existing.GetCallerKind() {
		existing.Key = key
		existing.CallerKind = newCallerKind
		s.saveSchedule(e, existing)
	}
}

// addSchedule adds a schedule unless one with the same ID exists. Equal IDs imply equal content.
func (s *State) addSchedule(e *fsm.Entry, sched *wire.JobSchedule) {
	id := raftcmd.ID(sched.GetId())
	if s.schedulesByID[id] != nil {
		return
	}
	s.lastSchedulePosition++
	sched.Position = s.lastSchedulePosition
	sched.LastRun = nil
	if sched.GetLastUnixMs() == 0 {
		sched.LastUnixMs = e.NowUnixMs()
	}
	// DoneUnixMs is the last due time whose run succeeded. It starts at the schedule's start time.
	sched.SucceededUnixMs, sched.DoneUnixMs = 0, sched.GetLastUnixMs()
	s.schedulesByID[id] = sched
	s.schedules = append(s.schedules, sched)
	// Positions are never reused, even after the last schedule is deleted, so a reader that resumes from a
	// position misses no schedule.
	e.Put([]byte{keyPrefixLastPosition}, binary.BigEndian.AppendUint64(nil, s.lastSchedulePosition))
	s.saveSchedule(e, sched)
	// An event without a run ID means that the schedules have changed.
	e.Notify(ChangeEvent{})
}

// dropSchedule deletes a schedule that was created through the API. One that comes from the job configuration
// is reported as unknown.
func (s *State) dropSchedule(e *fsm.Entry, c *wire.JobDrop) fsm.Result {
	sched := s.Schedule(c.GetId())
	if sched == nil || sched.GetConfigured() {
		return unknownScheduleResult
	}
	s.deleteSchedulesFunc(e, func(other *wire.JobSchedule) bool { return other == sched })
	return fsm.Result{ID: raftcmd.ID(sched.GetId())}
}

// deleteSchedulesFunc deletes all schedules for which shouldDelete returns true.
func (s *State) deleteSchedulesFunc(e *fsm.Entry, shouldDelete func(*wire.JobSchedule) bool) {
	s.schedules = slices.DeleteFunc(s.schedules, func(sched *wire.JobSchedule) bool {
		if !shouldDelete(sched) {
			return false
		}
		delete(s.schedulesByID, raftcmd.ID(sched.GetId()))
		e.Delete(scheduleKey(sched))
		return true
	})
}

// replaceConfiguredSchedules replaces the schedules that come from the job configuration. A schedule that
// remains keeps its last due time.
func (s *State) replaceConfiguredSchedules(e *fsm.Entry, configured []*wire.JobSchedule) {
	configuredIDs := make(map[raftcmd.ID]bool, len(configured))
	for _, sched := range configured {
		if len(sched.GetId()) == len(raftcmd.ID{}) && sched.GetJob() != "" {
			configuredIDs[raftcmd.ID(sched.GetId())] = true
		}
	}
	s.deleteSchedulesFunc(e, func(sched *wire.JobSchedule) bool {
		return sched.GetConfigured() && !configuredIDs[raftcmd.ID(sched.GetId())]
	})
	for _, sched := range configured {
		if len(sched.GetId()) == len(raftcmd.ID{}) && sched.GetJob() != "" {
			sched.Configured = true
			s.addSchedule(e, sched)
		}
	}
}

// fireSchedule submits the run for one due time of a schedule, and atomically records that time so that it
// cannot fire again.
func (s *State) fireSchedule(e *fsm.Entry, c *wire.JobFire) fsm.Result {
	// The scaler that currently leads sends this command, with its leadership term as the epoch. A command
	// with a lower epoch than one seen before comes from a former leader, and is rejected.
	if !s.checkAndRecordEpoch(e, c.GetEpoch()) {
		return staleEpochResult
	}
	sched := s.Schedule(c.GetSchedule())
	if sched == nil {
		return unknownScheduleResult
	}
	if c.GetInstantUnixMs() <= sched.GetLastUnixMs() {
		return fsm.Result{Code: fsm.Conflict, Detail: "this instant was fired before, or a later one"}
	}
	previousRun, isPreviousRunUnfinished := sched.GetLastRun(), s.HasUnfinishedRun(sched)
	// If the previous run is unfinished, the FORBID policy rejects the new run, and REPLACE cancels the
	// previous one.
	if isPreviousRunUnfinished && c.GetConcurrency() == wire.JobConcurrency_JOB_CONCURRENCY_FORBID {
		return fsm.Result{Code: fsm.Full, Detail: "the run before has not ended"}
	}
	submitResult := s.submitRun(e, c.GetRun())
	if submitResult.Code != fsm.OK || submitResult.IsDuplicate {
		return submitResult
	}
	if isPreviousRunUnfinished && c.GetConcurrency() == wire.JobConcurrency_JOB_CONCURRENCY_REPLACE {
		s.cancelRun(e, &wire.JobCancel{Id: previousRun, Callback: c.GetCallback()})
	}
	sched.LastUnixMs, sched.LastRun = c.GetInstantUnixMs(), submitResult.ID[:]
	s.saveSchedule(e, sched)
	run := s.runs[submitResult.ID]
	run.Schedule, run.InstantUnixMs = sched.GetId(), sched.GetLastUnixMs()
	s.saveRun(e, run)
	// Count the run among those that the job's schedules have started.
	s.getOrCreateJob(run.GetJob()).Scheduled++
	s.saveCounters(e, run.GetJob())
	return submitResult
}

// recordScheduleSuccess updates the last success of the schedule that started run, if there is one and the
// run succeeded.
func (s *State) recordScheduleSuccess(e *fsm.Entry, run *wire.JobRun) {
	sched := s.Schedule(run.GetSchedule())
	if sched == nil || run.GetState() != wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
		return
	}
	sched.SucceededUnixMs, sched.DoneUnixMs = max(sched.GetSucceededUnixMs(), run.GetEndedUnixMs()),
		max(sched.GetDoneUnixMs(), run.GetInstantUnixMs())
	s.saveSchedule(e, sched)
}

func scheduleKey(sched *wire.JobSchedule) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyPrefixSchedule}, sched.GetPosition())
}

func (s *State) saveSchedule(e *fsm.Entry, sched *wire.JobSchedule) {
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(sched)
	if err != nil { // only for invalid UTF-8, with which the command could not have been decoded
		panic(fmt.Sprintf("encoding an accepted schedule: %v", err))
	}
	e.Put(scheduleKey(sched), record)
}

func (s *State) loadSchedule(value []byte) error {
	sched := &wire.JobSchedule{}
	if err := proto.Unmarshal(value, sched); err != nil {
		return fmt.Errorf("decoding schedule: %w", err)
	}
	if len(sched.GetId()) != len(raftcmd.ID{}) {
		return errors.New("schedule record has no ID")
	}
	s.schedulesByID[raftcmd.ID(sched.GetId())] = sched
	s.schedules = append(s.schedules, sched) // records are loaded in position order
	return nil
}
