package schedules

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// retryInterval is the delay after a failed proposal.
	retryInterval = time.Second
	// maxCommandsPerProposal keeps a log entry small, even with the longest paths.
	maxCommandsPerProposal = 100
)

// declared is an entry of a function in the table.
type declared struct {
	function.ScheduledCall
	owner *functiontable.Entry
}

func (d declared) deadline() time.Duration {
	return time.Duration(d.StartingDeadlineSeconds) * time.Second
}

// leader is the state of one period of leadership.
type leader struct {
	*Service
	declared map[schedule.ID]declared
	calendar job.Calendar
	// undeclaredSince holds when this leader first found each stored schedule without its entry.
	undeclaredSince map[schedule.ID]time.Time
	// skipped holds each schedule's latest due time that was logged as skipped.
	skipped map[schedule.ID]time.Time
}

// RunAsLeader makes the due calls until ctx is done. It sleeps while there are no schedules. Otherwise it starts afresh
// every minute, like cron, and so follows a clock that was set or a laptop that was suspended.
func (s *Service) RunAsLeader(ctx context.Context) {
	s.setLeadingSince(time.Now())
	defer s.setLeadingSince(time.Time{})
	if s.config.Table.WaitSynced(ctx) != nil {
		return
	}
	l := leader{Service: s, skipped: map[schedule.ID]time.Time{}}
	var loadedMinute time.Time // zero if the calendar must be loaded
	for ctx.Err() == nil {
		var err error
		if minute := time.Now().Truncate(time.Minute); !minute.Equal(loadedMinute) {
			loadedMinute = minute
			err = l.load(ctx)
		}
		if err == nil {
			err = l.fireDue(ctx)
		}
		nextPassAt := loadedMinute.Add(time.Minute)
		if at := l.calendar.NextCheckAt(); !at.IsZero() && at.Before(nextPassAt) {
			nextPassAt = at
		}
		var timer <-chan time.Time
		if err != nil {
			s.config.Log.Debug("scheduling calls failed; retrying", "err", err)
			loadedMinute = time.Time{}
			timer = time.After(retryInterval)
		} else if len(l.declared)+len(l.undeclaredSince) > 0 {
			timer = time.After(min(time.Until(nextPassAt), time.Minute))
		}
		select {
		case <-timer:
		case <-s.changed:
			loadedMinute = time.Time{}
		case <-ctx.Done():
		}
	}
}

func (s *Service) setLeadingSince(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leadingSince = t
	s.earlierFailures = map[schedule.ID]overdue.Status{}
	s.longCalls = map[schedule.ID]*wire.CallSchedule{}
}

// load brings the stored schedules in line with the function table, and builds the calendar from both.
func (l *leader) load(ctx context.Context) error {
	if err := l.config.Node.ReadBarrier(ctx); err != nil {
		return err
	}
	var stored map[schedule.ID]*wire.CallSchedule
	l.config.Node.View(func(m *fsm.Machine) { stored = maps.Collect(fsm.StateOf[*schedule.State](m).All()) })
	l.declared = map[schedule.ID]declared{}
	isPresent := map[string]bool{}
	for _, f := range l.config.Table.All() {
		isPresent[ownerOf(f.Record)] = f.Err == nil
		for _, entry := range entriesOf(f) {
			l.declared[idOf(f.Record, entry)] = declared{entry, f}
		}
	}
	l.mu.Lock()
	maps.DeleteFunc(l.earlierFailures, func(id schedule.ID, _ overdue.Status) bool { return stored[id] == nil })
	maps.DeleteFunc(l.longCalls, func(id schedule.ID, _ *wire.CallSchedule) bool { return stored[id] == nil })
	l.mu.Unlock()
	commands := l.planRemovals(stored, isPresent)
	l.calendar = job.Calendar{}
	for id, d := range l.declared {
		if stored[id] == nil {
			stored[id] = &wire.CallSchedule{Owner: ownerOf(d.owner.Record), HandledUnixMs: time.Now().UnixMilli()}
			commands = append(commands, schedule.EncodeCommand(&wire.CallScheduleCommand{
				Schedule: id[:],
				Command:  &wire.CallScheduleCommand_Add{Add: stored[id]},
			}))
		}
		name := d.owner.Record.GetName()
		times := job.Schedule{Schedule: d.Schedule, TimeZone: d.TimeZone, StartingDeadlineSeconds: &d.StartingDeadlineSeconds}
		if err := l.calendar.Add(id, name, times, d.handledThrough(stored[id])); err != nil {
			l.config.Log.Error("skipping unreadable scheduled call", "fn", name, "err", err)
		}
	}
	return l.propose(ctx, commands) // the node refuses them while a member is too old
}

// handledThrough returns the time after which due times still need a call.
func (d declared) handledThrough(record *wire.CallSchedule) time.Time {
	handled := time.UnixMilli(record.GetHandledUnixMs())
	isNew := len(record.GetLastCall()) == 0 && !d.isSkipMark(record)
	if start := d.Start(); !start.IsZero() && (isNew || start.After(handled)) {
		return start
	}
	return handled
}

// isSkipMark reports whether the record was written by markExcusedSkips: it has no call, but begins at a due time.
func (d declared) isSkipMark(record *wire.CallSchedule) bool {
	handled := time.UnixMilli(record.GetHandledUnixMs())
	return d.deadline() > 0 && len(record.GetLastCall()) == 0 && d.Next(handled.Add(-time.Second)).Equal(handled)
}

// markExcusedSkips starts a schedule afresh at each time that was skipped during a pause or behind its own call, so
// that the time is not taken for a failure once the pause or the call is forgotten. It keeps a record whose call has
// not succeeded.
func (l *leader) markExcusedSkips(ctx context.Context, missed []job.DueSchedule) error {
	var commands []raftcmd.Command
	for _, m := range missed {
		d := l.declared[m.ID]
		stored := l.read(m.ID, m.Instant)
		record := stored.record
		hasSucceeded := len(record.GetLastCall()) == 0 || fsm.State(record.GetResult().GetState()) == fsm.Succeeded
		wasBusy := stored.call.FinishedUnixMs >= m.Instant.UnixMilli()
		wasPaused := l.holdsOf(d.owner).wasPausedAt(m.Instant.Add(d.deadline()))
		if !hasSucceeded || (!wasBusy && !wasPaused) {
			continue
		}
		l.mu.Lock()
		delete(l.longCalls, m.ID)
		if wasBusy {
			l.longCalls[m.ID] = record
		}
		l.mu.Unlock()
		mark := &wire.CallSchedule{Owner: record.GetOwner(), HandledUnixMs: m.Instant.UnixMilli()}
		commands = append(commands,
			schedule.EncodeCommand(&wire.CallScheduleCommand{
				Schedule: m.ID[:],
				Command:  &wire.CallScheduleCommand_Remove{Remove: true},
			}),
			schedule.EncodeCommand(&wire.CallScheduleCommand{
				Schedule: m.ID[:],
				Command:  &wire.CallScheduleCommand_Add{Add: mark},
			}))
	}
	return l.propose(ctx, commands) // its batches have an even size, so each pair is atomic
}

func (l *leader) propose(ctx context.Context, commands []raftcmd.Command) error {
	for batch := range slices.Chunk(commands, maxCommandsPerProposal) {
		if _, _, err := l.config.Node.Propose(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// planRemovals removes the schedules that their functions no longer have. Those of a missing function stay for a
// while, so that a due time is not lost while the function is redeployed.
func (l *leader) planRemovals(
	stored map[schedule.ID]*wire.CallSchedule, isPresent map[string]bool,
) (commands []raftcmd.Command) {
	undeclaredSince := map[schedule.ID]time.Time{}
	for id, record := range stored {
		if _, ok := l.declared[id]; ok {
			continue
		}
		delete(l.skipped, id)
		since, ok := l.undeclaredSince[id]
		if !ok {
			since = time.Now()
		}
		undeclaredSince[id] = since
		isRemoved := isPresent[record.GetOwner()] || time.Since(since) >= l.config.AbsenceTimeout
		if isRemoved && !schedule.HasUnfinishedCall(record) { // or restoring the entry would allow an overlap
			commands = append(commands, schedule.EncodeCommand(&wire.CallScheduleCommand{
				Schedule: id[:],
				Command:  &wire.CallScheduleCommand_Remove{Remove: true},
			}))
		}
	}
	l.undeclaredSince = undeclaredSince
	return commands
}

// fireDue enqueues the calls of a batch of due schedules. The calendar offers those again that have to wait.
func (l *leader) fireDue(ctx context.Context) error {
	due, missed := l.calendar.TakeDue(time.Now(), maxCommandsPerProposal)
	for _, d := range missed {
		if !l.skipped[d.ID].Equal(d.Instant) {
			l.skipped[d.ID] = d.Instant
			l.config.Log.Warn("scheduled call skipped: StartingDeadlineSeconds exceeded", "fn", d.Job, "due", d.Instant)
		}
	}
	if err := l.markExcusedSkips(ctx, missed); err != nil {
		return err
	}
	l.config.Node.View(func(m *fsm.Machine) {
		l.config.Names.LoadHomeNamespace(m)
		state := fsm.StateOf[*schedule.State](m)
		due = slices.DeleteFunc(due, func(d job.DueSchedule) bool { return schedule.HasUnfinishedCall(state.Get(d.ID)) })
	})
	due = slices.DeleteFunc(due, func(d job.DueSchedule) bool { return l.obstacle(l.declared[d.ID].owner.Record) != "" })
	if len(due) == 0 {
		return nil
	}
	commands := make([]raftcmd.Command, len(due))
	for i, d := range due {
		l.rememberFailure(l.declared[d.ID])
		fire, err := l.buildCall(l.declared[d.ID], d.Instant)
		if err != nil {
			return err
		}
		commands[i] = schedule.EncodeCommand(&wire.CallScheduleCommand{
			Schedule: d.ID[:],
			Command:  &wire.CallScheduleCommand_Fire{Fire: fire},
		})
	}
	results, _, err := l.config.Node.Propose(ctx, commands)
	if err != nil {
		return err
	}
	for i, d := range due {
		if results[i].Code == fsm.OK {
			l.calendar.MarkFired(d)
		}
	}
	return nil
}

// rememberFailure keeps the verdict on a schedule's latest call, whose result the next call is about to replace.
func (l *leader) rememberFailure(d declared) {
	status := l.statusOf(d, time.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.earlierFailures, status.ID)
	if status.Cause == overdue.Failed || status.Cause == overdue.Cancelled {
		l.earlierFailures[status.ID] = status
	}
}

// buildCall returns the call that an internal caller would submit for an entry.
func (l *leader) buildCall(d declared, dueAt time.Time) (*wire.CallScheduleFire, error) {
	id := callid.New()
	record := d.owner.Record
	fire := &wire.CallScheduleFire{
		DueUnixMs: dueAt.UnixMilli(),
		Call:      id[:],
		Function:  l.config.Names.StoredName(record.GetName(), record.GetWorkload()),
	}
	path, query, _ := strings.Cut(d.Path, "?")
	request := &wire.StoredRequest{
		Method:  d.Method,
		Path:    path,
		Query:   query,
		Project: record.GetProject(),
		Headers: []*wire.Header{{Name: wire.HeaderScheduledAt, Values: []string{strconv.FormatInt(dueAt.UnixMilli(), 10)}}},

		NoCallback: !d.owner.Spec.Configuration.DefaultAsync.AlwaysCallback,
	}
	var err error
	fire.Payload, err = proto.Marshal(request)
	if err == nil { // the path's visibility decides who may read or cancel the call
		fire.Attributes, err = proto.Marshal(&wire.CallAttributes{Path: path})
	}
	if err != nil {
		return nil, fmt.Errorf("encoding a scheduled call: %w", err)
	}
	return fire, nil
}
