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
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Schedules are all schedules in the order of their places. The caller must not modify or retain
// them.
func (s *State) Schedules() []*wire.JobSchedule { return s.schedules }

// SchedulesAfter returns the schedules with a higher place.
func (s *State) SchedulesAfter(place uint64) []*wire.JobSchedule {
	at, _ := slices.BinarySearchFunc(s.schedules, place+1, func(one *wire.JobSchedule, place uint64) int { return cmp.Compare(one.GetPlace(), place) })
	return s.schedules[at:]
}

// Schedule finds a schedule; nil: there is none. The caller must not modify or retain the schedule.
func (s *State) Schedule(id []byte) *wire.JobSchedule {
	if len(id) != len(raftcmd.ID{}) {
		return nil
	}
	return s.scheduled[raftcmd.ID(id)]
}

// Busy reports whether the schedule's latest run is unfinished.
func (s *State) Busy(schedule *wire.JobSchedule) bool {
	run := s.LastRun(schedule)
	return run != nil && !ended(run)
}

// LastRun returns the schedule's latest run, or nil if there is none or the run is forgotten. The
// caller must not modify or retain the run.
func (s *State) LastRun(schedule *wire.JobSchedule) *wire.JobRun {
	return s.find(schedule.GetLastRun())
}

var unknownSchedule = fsm.Result{Code: fsm.NotFound, Detail: "there is no such schedule"}

// Under returns the schedules under an idempotency key that this kind of caller may replace.
// Outside callers without an API key may replace only the schedules of such callers. The result
// must not be modified or retained.
func (s *State) Under(key []byte, by wire.CallerKind) (all []*wire.JobSchedule) {
	const outside = wire.CallerKind_CALLER_KIND_OUTSIDE
	for _, one := range s.schedules {
		if len(key) > 0 && bytes.Equal(one.GetKey(), key) && (by != outside || one.GetCallerKind() == outside) {
			all = append(all, one)
		}
	}
	return all
}

// put adds all of the schedules or none. Schedules with a key replace all others under the same
// key.
func (s *State) put(e *fsm.Entry, c *wire.JobPut) fsm.Result {
	for _, one := range c.GetSchedules() {
		if len(one.GetId()) != len(raftcmd.ID{}) || one.GetJob() == "" {
			return fsm.Result{Code: fsm.Invalid, Detail: "a schedule needs an id of 16 bytes and a job"}
		}
	}
	if len(c.GetSchedules()) > 0 && len(c.GetSchedules()[0].GetKey()) > 0 {
		return s.putUnderKey(e, c.GetSchedules())
	}
	for _, one := range c.GetSchedules() {
		one.Configured = false
		s.schedule(e, one)
	}
	return fsm.Result{}
}

// putUnderKey puts schedules whose ids follow from the key and from their content. So a known
// schedule stays unchanged and remembers what was fired.
func (s *State) putUnderKey(e *fsm.Entry, put []*wire.JobSchedule) fsm.Result {
	key, by := put[0].GetKey(), put[0].GetCallerKind()
	stays := make(map[*wire.JobSchedule]bool, len(put))
	for _, one := range put {
		one.Configured = false
		before := s.Schedule(one.GetReplaces())
		one.Replaces = nil
		if before != nil && !bytes.Equal(before.GetKey(), key) {
			before = nil
		}
		known := s.scheduled[raftcmd.ID(one.GetId())]
		if known == nil {
			s.schedule(e, one)
			known = one
			if before != nil {
				one.LastUnixMs, one.LastRun = before.GetLastUnixMs(), before.GetLastRun()
				one.SucceededUnixMs, one.DoneUnixMs = before.GetSucceededUnixMs(), before.GetDoneUnixMs()
				s.keepSchedule(e, one)
			}
		} else {
			s.adopt(e, known, key, by)
		}
		stays[known] = true
	}
	replaced := map[*wire.JobSchedule]bool{}
	for _, one := range s.Under(key, by) {
		replaced[one] = !stays[one]
	}
	s.unschedule(e, func(one *wire.JobSchedule) bool { return replaced[one] })
	return fsm.Result{ID: raftcmd.ID(put[0].GetId())}
}

// adopt updates a schedule that was put before all members understood keys, or while the caller
// still seemed to be from outside.
func (s *State) adopt(e *fsm.Entry, known *wire.JobSchedule, key []byte, by wire.CallerKind) {
	const outside = wire.CallerKind_CALLER_KIND_OUTSIDE
	kind := known.GetCallerKind()
	if kind == outside {
		kind = by
	}
	if len(known.GetKey()) == 0 || kind != known.GetCallerKind() {
		known.Key, known.CallerKind = key, kind
		s.keepSchedule(e, known)
	}
}

// schedule adds a schedule unless the id is known: the same id means the same schedule.
func (s *State) schedule(e *fsm.Entry, one *wire.JobSchedule) {
	id := raftcmd.ID(one.GetId())
	if s.scheduled[id] != nil {
		return
	}
	s.placed++
	one.Place, one.LastRun = s.placed, nil
	if one.GetLastUnixMs() == 0 {
		one.LastUnixMs = e.NowUnixMs()
	}
	one.SucceededUnixMs, one.DoneUnixMs = 0, one.GetLastUnixMs()
	s.scheduled[id] = one
	s.schedules = append(s.schedules, one)
	// A place is never reused, even after the last schedule is gone. So a reader that continues
	// from a place misses no schedule.
	e.Put([]byte{recordPlaced}, binary.BigEndian.AppendUint64(nil, s.placed))
	s.keepSchedule(e, one)
	e.Changed(Changed{})
}

func (s *State) drop(e *fsm.Entry, c *wire.JobDrop) fsm.Result {
	one := s.Schedule(c.GetId())
	if one == nil || one.GetConfigured() {
		return unknownSchedule
	}
	s.unschedule(e, func(other *wire.JobSchedule) bool { return other == one })
	return fsm.Result{ID: raftcmd.ID(one.GetId())}
}

// unschedule forgets all schedules for which gone returns true.
func (s *State) unschedule(e *fsm.Entry, gone func(*wire.JobSchedule) bool) {
	s.schedules = slices.DeleteFunc(s.schedules, func(one *wire.JobSchedule) bool {
		if !gone(one) {
			return false
		}
		delete(s.scheduled, raftcmd.ID(one.GetId()))
		e.Delete(scheduleKey(one))
		return true
	})
}

// reschedule replaces the configured schedules with stated. A schedule that stays remembers what
// was fired.
func (s *State) reschedule(e *fsm.Entry, stated []*wire.JobSchedule) {
	wanted := make(map[raftcmd.ID]bool, len(stated))
	for _, one := range stated {
		if len(one.GetId()) == len(raftcmd.ID{}) && one.GetJob() != "" {
			wanted[raftcmd.ID(one.GetId())] = true
		}
	}
	s.unschedule(e, func(one *wire.JobSchedule) bool { return one.GetConfigured() && !wanted[raftcmd.ID(one.GetId())] })
	for _, one := range stated {
		if len(one.GetId()) == len(raftcmd.ID{}) && one.GetJob() != "" {
			one.Configured = true
			s.schedule(e, one)
		}
	}
}

// fire starts the run of an instant, and remembers the instant: both happen, or neither.
func (s *State) fire(e *fsm.Entry, c *wire.JobFire) fsm.Result {
	if !s.led(e, c.GetEpoch()) {
		return staleEpoch
	}
	one := s.Schedule(c.GetSchedule())
	if one == nil {
		return unknownSchedule
	}
	if c.GetInstantUnixMs() <= one.GetLastUnixMs() {
		return fsm.Result{Code: fsm.Conflict, Detail: "this instant was fired before, or a later one"}
	}
	before, busy := one.GetLastRun(), s.Busy(one)
	if busy && c.GetConcurrency() == wire.JobConcurrency_JOB_CONCURRENCY_FORBID {
		return fsm.Result{Code: fsm.Full, Detail: "the run before has not ended"}
	}
	started := s.submit(e, c.GetRun())
	if started.Code != fsm.OK || started.Repeated {
		return started
	}
	if busy && c.GetConcurrency() == wire.JobConcurrency_JOB_CONCURRENCY_REPLACE {
		s.cancel(e, &wire.JobCancel{Id: before, Callback: c.GetCallback()})
	}
	one.LastUnixMs, one.LastRun = c.GetInstantUnixMs(), started.ID[:]
	s.keepSchedule(e, one)
	run := s.runs[started.ID]
	run.Schedule, run.InstantUnixMs = one.GetId(), one.GetLastUnixMs()
	s.keep(e, run)
	s.job(run.GetJob()).Fired++
	s.count(e, run.GetJob())
	return started
}

// done remembers the success of a run that a schedule has started.
func (s *State) done(e *fsm.Entry, run *wire.JobRun) {
	one := s.Schedule(run.GetSchedule())
	if one == nil || run.GetState() != wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
		return
	}
	one.SucceededUnixMs, one.DoneUnixMs = max(one.GetSucceededUnixMs(), run.GetEndedUnixMs()), max(one.GetDoneUnixMs(), run.GetInstantUnixMs())
	s.keepSchedule(e, one)
}

func scheduleKey(one *wire.JobSchedule) []byte {
	return binary.BigEndian.AppendUint64([]byte{recordSchedule}, one.GetPlace())
}

func (s *State) keepSchedule(e *fsm.Entry, one *wire.JobSchedule) {
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(one)
	if err != nil { // only for invalid UTF-8, with which the command could not have been decoded
		panic(fmt.Sprintf("a schedule that was accepted cannot be written: %v", err))
	}
	e.Put(scheduleKey(one), record)
}

func (s *State) loadSchedule(value []byte) error {
	one := &wire.JobSchedule{}
	if err := proto.Unmarshal(value, one); err != nil {
		return fmt.Errorf("decode a schedule: %w", err)
	}
	if len(one.GetId()) != len(raftcmd.ID{}) {
		return errors.New("a schedule has no id")
	}
	s.scheduled[raftcmd.ID(one.GetId())] = one
	s.schedules = append(s.schedules, one) // records come in the order of their places
	return nil
}
