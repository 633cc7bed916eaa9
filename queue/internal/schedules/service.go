// Package schedules makes the scheduled calls of functions. It runs on the queue's leader, which reads the entries
// from the function table, so a due time needs neither a leading scaler nor the permission to run jobs.
package schedules

import (
	"cmp"
	"context"
	"crypto/sha256"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Node is the part of the Raft node that a Service uses.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
	CallRejectionReason() string
}

// Config configures a Service.
type Config struct {
	Node  Node
	Table *functiontable.Table // must still be empty
	Names *naming.Resolver
	// AbsenceTimeout is how long a function may be missing from the table before its schedules are forgotten.
	AbsenceTimeout time.Duration
	Log            *slog.Logger
}

// Service makes and describes scheduled calls.
type Service struct {
	config  Config
	changed notify.Signal
	// startedAt is when this node started. No wait counts from before, because SlimFaas may have been off.
	startedAt time.Time

	mu           sync.Mutex       // guards the fields below
	holds        map[string]holds // of the functions that have entries, by name
	leadingSince time.Time        // zero on a follower
	// earlierFailures holds the status of the schedules that were failing when their latest call was queued. It lasts
	// until a call succeeds.
	earlierFailures map[schedule.ID]overdue.Status
	// longCalls holds the records that markExcusedSkips has replaced because their calls outlasted a due time.
	longCalls map[schedule.ID]*wire.CallSchedule
}

// New returns a Service that follows the function table.
func New(c Config) *Service {
	s := &Service{config: c, changed: notify.NewSignal(), startedAt: time.Now(), holds: map[string]holds{}}
	known := map[string][]function.ScheduledCall{} // the table calls its listeners one at a time
	c.Table.OnChange(func(e *functiontable.Entry) {
		name := e.Record.GetName()
		entries := entriesOf(e)
		if len(entries)+len(known[name]) == 0 {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		before := s.holds[name]
		s.holds[name] = before.after(e, known[name] == nil, time.Now())
		if !slices.Equal(known[name], entries) || before.isPaused != s.holds[name].isPaused {
			s.changed.Send()
		}
		known[name] = entries
		if len(entries) == 0 {
			delete(known, name)
			delete(s.holds, name)
		}
	})
	return s
}

func entriesOf(e *functiontable.Entry) []function.ScheduledCall {
	if e.Spec == nil || e.Record.GetDeleted() || e.Record.GetKind() == wire.KindWorker {
		return nil
	}
	return e.Spec.ScheduledCalls
}

// ownerOf identifies a function, however many namespaces are watched. A namesake in another project is another one.
func ownerOf(record *wire.FunctionRecord) string {
	if workload := record.GetWorkload(); workload != "" {
		return workload
	}
	return record.GetName() + " " + record.GetProject()
}

func idOf(record *wire.FunctionRecord, entry function.ScheduledCall) schedule.ID {
	sum := sha256.Sum256([]byte(ownerOf(record) + "\x00" + entry.Key()))
	return schedule.ID(sum[:])
}

// obstacle returns why no call can be stored for a function now, or "".
func (s *Service) obstacle(record *wire.FunctionRecord) string {
	if reason := s.config.Node.CallRejectionReason(); reason != "" {
		return reason
	}
	if paused := record.GetPausedBy(); paused != "" {
		return "no calls are made while " + paused + " is paused"
	}
	return s.config.Names.HoldReason(record)
}

// Describe returns the schedules of the named function, in the order of its annotation.
func (s *Service) Describe(ctx context.Context, name string) ([]callview.Schedule, error) {
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	f, ok := s.config.Table.Get(name)
	if !ok {
		return nil, nil
	}
	var views []callview.Schedule
	now := time.Now()
	for _, entry := range entriesOf(f) {
		views = append(views, s.describe(declared{entry, f}, now))
	}
	return views, nil
}

func (s *Service) describe(d declared, now time.Time) callview.Schedule {
	id := idOf(d.owner.Record, d.ScheduledCall)
	record := s.read(id, now).record
	handled := d.handledThrough(record) // in the future after the clock was set back
	view := callview.NewSchedule(d.ScheduledCall, overdue.Latest(now, handled))
	if d.isSkipMark(record) {
		s.mu.Lock()
		record = cmp.Or(s.longCalls[id], record)
		s.mu.Unlock()
	}
	view.Last = s.describeLastCall(record, d.Next(now).Location())
	view.Problem = s.obstacle(d.owner.Record)
	switch status := s.statusOf(d, now); {
	case view.Problem != "":
	case status.IsFailing() && status.Cause != overdue.Failed && status.Cause != overdue.Cancelled: // Last shows those
		view.Problem = status.Failure().Describe()
	case d.isSkipMark(record):
		view.Problem = "the last call was skipped during a pause, or while the previous one was running"
	}
	return view
}

func (s *Service) describeLastCall(record *wire.CallSchedule, zone *time.Location) (last *callview.ScheduledCall) {
	s.config.Node.View(func(m *fsm.Machine) {
		if len(record.GetLastCall()) == 0 {
			return
		}
		result := record.GetResult()
		if call, ok := m.Call(raftcmd.ID(record.GetLastCall())); ok {
			result = schedule.ResultOf(&call)
		}
		last = &callview.ScheduledCall{
			ID:         callid.ID(record.GetLastCall()).String(),
			DueAt:      time.UnixMilli(record.GetHandledUnixMs()).In(zone).Format(time.RFC3339),
			State:      callview.States[wire.CallState(result.GetState())],
			LastStatus: result.GetStatus(),
			LastError:  string(result.GetError()),
		}
	})
	return last
}
