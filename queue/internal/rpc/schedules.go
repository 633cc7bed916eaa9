package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobs "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxSchedules that callers have put, all jobs together. Those of configurations are not counted: operators write them.
	maxSchedules = 20_000
	// statusSchedules of a job are listed with its status.
	statusSchedules = 100
	// maxScheduleBytes are told the scaler in one answer.
	maxScheduleBytes = 1 << 20
)

// admitPut checks schedules as the runs that they will start, and completes them for the log.
func (s *Server) admitPut(put *wire.JobPut) (refused *wire.OpResult) {
	setup, refused := s.setup()
	if refused != nil {
		return refused
	}
	key := put.GetKey()
	put.Key = nil
	if len(key) > 0 && s.config.Node.KindVersion(jobs.Kind.Name) < jobs.VersionKeys {
		key = nil // the caller sees that by the result
	}
	if len(key) != 0 && len(key) != len(job.KeyOf("", "")) || len(put.GetSchedules()) == 0 {
		return refusedRun(wire.Code_CODE_INVALID, "a key of schedules has 16 bytes, and there is at least one schedule")
	}
	for i, one := range put.GetSchedules() {
		if len(one.GetId()) != len(raftcmd.ID{}) {
			return refusedRun(wire.Code_CODE_INVALID, "the id of a schedule has 16 bytes")
		}
		if len(one.GetSchedule()) > job.MaxSchedule {
			return refusedRun(wire.Code_CODE_TOO_LARGE, "the schedule has %d bytes, the limit is %d", len(one.GetSchedule()), job.MaxSchedule)
		}
		schedule, err := job.ParseSchedule(one.GetSchedule())
		if err == nil {
			_, err = schedule.Check()
		}
		if err != nil {
			return refusedRun(wire.Code_CODE_INVALID, "%v", err)
		}
		kind, open := asker{one.GetCallerKind(), put.GetNeighbor()}.to(setup, configurationOf(setup, one.GetJob()))
		if !open {
			return noJob(one.GetJob())
		}
		name, configuration, _, refused := checkRun(setup, one.GetJob(), schedule.Request, callerOf(kind))
		if refused != nil {
			return refused
		}
		stored := &wire.JobSchedule{Id: one.GetId(), Job: name, LastUnixMs: schedule.Begins(), CallerKind: kind, Key: key}
		schedule.Since = "" // it is in what was fired last
		if stored.Schedule, err = json.Marshal(configuration.Kept(schedule)); err != nil {
			return refusedRun(wire.Code_CODE_INTERNAL, "encode the schedule: %v", err)
		}
		put.Schedules[i] = stored
	}
	put.Neighbor = nil
	var under []*wire.JobSchedule // copies
	if len(key) > 0 {
		s.config.Node.View(func(m *fsm.Machine) {
			for _, one := range fsm.StateOf[*jobs.State](m).Under(key, put.GetSchedules()[0].GetCallerKind()) {
				under = append(under, copied(one))
			}
		})
		succeed(put.GetSchedules(), under)
	}
	return s.noRoomForSchedules(put.GetSchedules(), under)
}

// succeed finds for each new schedule the one under the same key that is due at the same times: what was fired of that
// one is not fired again, and what was not is not lost.
func succeed(put, under []*wire.JobSchedule) {
	times := func(one *wire.JobSchedule) string {
		schedule, err := job.ParseSchedule(one.GetSchedule())
		if err != nil {
			return ""
		}
		return one.GetJob() + "\x00" + schedule.TimeZone + "\x00" + schedule.Schedule
	}
	same := func(id []byte) func(*wire.JobSchedule) bool {
		return func(one *wire.JobSchedule) bool { return bytes.Equal(one.GetId(), id) }
	}
	left := slices.Clone(under)
	for _, one := range put {
		left = slices.DeleteFunc(left, same(one.GetId()))
	}
	for _, one := range put {
		if one.GetLastUnixMs() > 0 || slices.ContainsFunc(under, same(one.GetId())) {
			continue
		}
		wanted := times(one)
		if at := slices.IndexFunc(left, func(old *wire.JobSchedule) bool { return times(old) == wanted }); at >= 0 {
			one.Replaces = left[at].GetId()
			left = slices.Delete(left, at, at+1)
		}
	}
}

// noRoomForSchedules: as for runs, no job and not all callers from outside together may have more than their share.
// gone are those whose place the new ones take.
func (s *Server) noRoomForSchedules(more, gone []*wire.JobSchedule) *wire.OpResult {
	share := maxSchedules
	if percent := s.config.SharePercent; percent > 0 && percent < 100 {
		share = maxSchedules / 100 * int(percent)
	}
	var all, outside int
	ofJob := map[string]int{}
	count := func(one *wire.JobSchedule, n int) {
		if one.GetConfigured() {
			return
		}
		all += n
		ofJob[one.GetJob()] += n
		if one.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
			outside += n
		}
	}
	s.config.Node.View(func(m *fsm.Machine) {
		for _, one := range fsm.StateOf[*jobs.State](m).Schedules() {
			count(one, 1)
		}
	})
	for _, one := range more {
		count(one, 1)
	}
	for _, one := range gone {
		count(one, -1)
	}
	if all > maxSchedules {
		return refusedRun(wire.Code_CODE_FULL, "there would be %d schedules, the limit is %d", all, maxSchedules)
	}
	for _, one := range more {
		switch name := one.GetJob(); {
		case ofJob[name] > share:
			return &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_FUNCTION, Detail: fmt.Sprintf("job %s would have %d schedules, the limit is %d", name, ofJob[name], share)}
		case one.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE && outside > share:
			return &wire.OpResult{Code: wire.Code_CODE_FULL, Reason: wire.Reason_REASON_OUTSIDE, Detail: fmt.Sprintf("callers from outside without a key would have %d schedules, the limit is %d", outside, share)}
		}
	}
	return nil
}

func (s *Server) admitDrop(drop *wire.JobDrop) (refused *wire.OpResult) {
	found := false
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil {
			one := state.Schedule(drop.GetId())
			setup, who := state.Configured(), askerOf(drop)
			found = one != nil && who.finds(setup, one, drop.GetJob(), shownTo(setup, drop.GetJob(), who))
		}
	})
	if !found {
		return refusedRun(wire.Code_CODE_NOT_FOUND, "there is no such schedule")
	}
	return nil
}

// admitFire completes the run that a schedule starts, by the job's configuration of this moment. What is refused here costs no entry of the
// log; the state machine decides about the same again.
func (s *Server) admitFire(ctx context.Context, fire *wire.JobFire) (refused *wire.OpResult, err error) {
	var one *wire.JobSchedule
	var before []byte
	busy := false
	s.config.Node.View(func(m *fsm.Machine) {
		state := fsm.StateOf[*jobs.State](m)
		if found := state.Schedule(fire.GetSchedule()); found != nil {
			one, before, busy = copied(found), found.GetLastRun(), state.Busy(found)
		}
	})
	switch {
	case one == nil:
		return refusedRun(wire.Code_CODE_NOT_FOUND, "there is no such schedule"), nil
	case fire.GetInstantUnixMs() <= one.GetLastUnixMs():
		return refusedRun(wire.Code_CODE_CONFLICT, "this instant was fired before, or a later one"), nil
	}
	schedule, err := job.ParseSchedule(one.GetSchedule())
	if err != nil {
		return refusedRun(wire.Code_CODE_INVALID, "%v", err), nil
	}
	fire.Callback = nil
	switch schedule.ConcurrencyPolicy {
	case job.Forbid:
		if busy {
			return refusedRun(wire.Code_CODE_FULL, "the run before has not ended"), nil
		}
		fire.Concurrency = wire.JobConcurrency_JOB_CONCURRENCY_FORBID
	case job.Replace:
		fire.Concurrency = wire.JobConcurrency_JOB_CONCURRENCY_REPLACE
		fire.Callback, err = s.callback(ctx, &wire.JobRun{Id: before, State: wire.JobRunState_JOB_RUN_STATE_CANCELLED, Detail: jobs.CancelledEarly})
		if err != nil {
			return nil, err
		}
	}
	setup, refused := s.setup()
	if refused != nil {
		return refused, nil
	}
	fire.Run = &wire.JobSubmit{Id: fire.GetRun().GetId(), Job: one.GetJob(), CallerKind: one.GetCallerKind()}
	refused = s.admitRun(setup, fire.GetRun(), schedule.Request, ownerOf(one))
	switch {
	case refused.GetCode() == wire.Code_CODE_NOT_FOUND:
		refused.Code = wire.Code_CODE_UNAVAILABLE // the job may come back, the schedule is there
	case refused == nil && fire.GetRun().GetJob() != one.GetJob():
		return refusedRun(wire.Code_CODE_UNAVAILABLE, "%s", jobIsGone(one)), nil
	}
	return refused, nil
}

// jobIsGone: the configuration for all other names is not what a schedule was made for.
func jobIsGone(one *wire.JobSchedule) string { return "there is no job " + one.GetJob() + " any more" }

func ownerOf(one *wire.JobSchedule) job.Caller {
	if one.GetConfigured() {
		return job.Owner
	}
	return callerOf(one.GetCallerKind())
}

// someSchedules are copies of the first ones, as many as fit into an answer.
func someSchedules(all []*wire.JobSchedule) (some []*wire.JobSchedule) {
	for size := 0; len(some) < len(all) && size < maxScheduleBytes; {
		one := all[len(some)]
		size += len(one.GetSchedule())
		some = append(some, &wire.JobSchedule{Id: one.GetId(), Job: one.GetJob(), Schedule: one.GetSchedule(), LastUnixMs: one.GetLastUnixMs(), Place: one.GetPlace()})
	}
	return some
}

// copied is what callers may see of a schedule.
func copied(one *wire.JobSchedule) *wire.JobSchedule {
	return &wire.JobSchedule{
		Id: one.GetId(), Job: one.GetJob(), Schedule: one.GetSchedule(), LastUnixMs: one.GetLastUnixMs(), Configured: one.GetConfigured(), CallerKind: one.GetCallerKind(),
	}
}

// complete schedules of one job for callers: with what they leave to its configuration, and with why they could not start a run now.
func complete(setup *wire.JobConfigure, schedules []*wire.JobSchedule) {
	configurations := map[string]job.Configuration{}
	for _, one := range schedules {
		name := one.GetJob()
		configuration, known := configurations[name]
		if !known {
			if found, of, err := configured(setup, name); err == nil && found == name {
				configuration = of
			}
			configurations[name] = configuration
		}
		schedule, err := job.ParseSchedule(one.GetSchedule())
		if err == nil && configuration.NumberParallelJob == 0 {
			err = errors.New(jobIsGone(one))
		}
		if err == nil {
			_, err = configuration.Run(schedule.Request, ownerOf(one))
		}
		if err != nil {
			one.Problem = err.Error()
		}
		schedule.Since = ""
		if one.GetLastUnixMs() > time.Now().UnixMilli() {
			schedule.Since = time.UnixMilli(one.GetLastUnixMs()).UTC().Format(time.RFC3339)
		}
		if text, err := json.Marshal(configuration.Shown(schedule)); err == nil {
			one.Schedule = text
		}
	}
}

// firstSchedules are copies of the first ones of each job: those of its configuration, then those that callers have put.
func firstSchedules(state *jobs.State) map[string][]*wire.JobSchedule {
	lists := map[string][]*wire.JobSchedule{}
	for _, fixed := range []bool{true, false} {
		for _, one := range state.Schedules() {
			if name := one.GetJob(); one.GetConfigured() == fixed && len(lists[name]) < statusSchedules {
				lists[name] = append(lists[name], copied(one))
			}
		}
	}
	return lists
}

// ListSchedules lists the schedules of a job that callers have put, the oldest first.
func (s *Server) ListSchedules(ctx context.Context, r *connect.Request[wire.ListJobSchedulesRequest]) (*connect.Response[wire.ListJobSchedulesResponse], error) {
	answer := &wire.ListJobSchedulesResponse{}
	var setup *wire.JobConfigure
	err := s.readJobs(ctx, func(state *jobs.State) {
		setup = state.Configured()
		who := askerOf(r.Msg)
		name := shownTo(setup, r.Msg.GetJob(), who)
		for _, one := range state.Schedules() {
			if who.finds(setup, one, r.Msg.GetJob(), name) {
				answer.Schedules = append(answer.Schedules, copied(one))
			}
		}
		answer.Found = name != "" || len(answer.GetSchedules()) > 0
	})
	if err != nil {
		return nil, s.failed(err)
	}
	complete(setup, answer.GetSchedules())
	return connect.NewResponse(answer), nil
}
