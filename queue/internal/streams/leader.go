package streams

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minPassInterval coalesces the changes of a busy function table.
	minPassInterval = 10 * time.Millisecond
	// maxPassInterval limits the delay that a clock jump can cause.
	maxPassInterval = time.Minute
	// retryInterval is the delay after a failed proposal, and between checks for the upgrade of the other nodes.
	retryInterval = time.Second
	// minSweepInterval lets messages that expire in quick succession share a log entry.
	minSweepInterval = 250 * time.Millisecond
	// maxCommandsPerEntry keeps a log entry small, although each subscription may create a window of calls.
	maxCommandsPerEntry = 256
	// maxPlansPerPass is enough to apply the largest plan. It ends a pass whose commands keep failing.
	maxPlansPerPass = 3*stream.MaxSubscriptions/maxCommandsPerEntry + 4
	// maxSyncWait is how long messages wait for the leader to apply a change of the declarations.
	maxSyncWait = 2 * time.Second
)

// pendingSync lets publishers wait for the subscriptions that the function table already shows, so that a function
// gets every message that is published after its deployment.
type pendingSync struct {
	done     chan struct{} // closed when this value is replaced or removed
	deadline time.Time
}

// requestSync makes publishers wait for the next pass of the leader's loop.
func (s *Service) requestSync() {
	previous := s.pendingSync.Swap(&pendingSync{done: make(chan struct{}), deadline: time.Now().Add(maxSyncWait)})
	if previous != nil {
		close(previous.done)
	}
}

// leaderLoop is the state of RunAsLeader.
type leaderLoop struct {
	*Service
	// missingSince holds, for each subscriber that is not in the function table, when this leader noticed that. A new
	// leader starts again, so a subscription never ends early.
	missingSince map[string]time.Time
	lastSweepAt  time.Time
	nextPassAt   time.Time // zero if only a change calls for another pass
}

// RunAsLeader keeps subscriptions up to date and removes expired messages until ctx is canceled, which must happen
// when the node loses the leadership. It sleeps, and writes nothing, while nothing changes or expires.
func (s *Service) RunAsLeader(ctx context.Context) {
	defer s.refusals.Store(nil)
	defer s.longAbsent.Store(nil)
	if !s.declarations.isEmpty() {
		s.requestSync()
	}
	tableSynced := make(chan struct{})
	go func() {
		defer close(tableSynced)
		if s.config.Table.WaitSynced(ctx) == nil {
			s.wakeLeader.Send()
		}
	}()
	defer func() { <-tableSynced }()
	loop := leaderLoop{Service: s}
	for {
		loop.runPass(ctx)
		var timer <-chan time.Time
		if !loop.nextPassAt.IsZero() {
			timer = time.After(min(time.Until(loop.nextPassAt), maxPassInterval))
		}
		if !notify.Sleep(ctx, minPassInterval) {
			return
		}
		select {
		case <-timer:
		case <-s.wakeLeader:
		case <-ctx.Done():
			return
		}
	}
}

func (l *leaderLoop) schedulePass(at time.Time) {
	if l.nextPassAt.IsZero() || at.Before(l.nextPassAt) {
		l.nextPassAt = at
	}
}

// runPass updates the subscriptions, and then sweeps, so that a raised retention takes effect first.
func (l *leaderLoop) runPass(ctx context.Context) {
	l.nextPassAt = time.Time{}
	pending := l.pendingSync.Load()
	err := l.syncSubscriptions(ctx)
	if pending != nil && err == nil && l.pendingSync.CompareAndSwap(pending, nil) {
		close(pending.done)
	}
	if err == nil {
		err = l.sweepIfDue(ctx)
	}
	if err != nil {
		l.config.Log.Debug("updating streams failed; retrying later", "err", err)
		l.schedulePass(time.Now().Add(retryInterval))
	}
}

// syncSubscriptions proposes commands until the subscriptions agree with the function table.
func (l *leaderLoop) syncSubscriptions(ctx context.Context) error {
	if !l.config.Table.Synced() {
		return nil
	}
	for range maxPlansPerPass {
		p := l.makePlan()
		if len(p.commands) == 0 {
			l.publishRefusals(p.refusals)
			return nil
		}
		if p.kindVersion == 0 {
			break
		}
		commands := p.commands[:min(len(p.commands), maxCommandsPerEntry)]
		results, err := l.propose(ctx, commands...)
		if err != nil {
			return err
		}
		for i, c := range commands {
			l.logIfEnded(c, results[i])
		}
	}
	l.schedulePass(time.Now().Add(retryInterval))
	return nil
}

// logIfEnded logs the end of a subscription, if c has ended one.
func (s *Service) logIfEnded(c *wire.StreamCommand, result fsm.Result) {
	switch {
	case !c.GetUnsubscribe() || result.Code != fsm.OK || c.GetFunction() == retentionSetter:
	case result.Count > 0:
		s.config.Log.Warn("stream subscription of a missing function ended, and lost its unprocessed messages",
			"stream", c.GetStream(), "fn", c.GetFunction(), "messages", result.Count)
	default:
		s.config.Log.Info("stream subscription ended", "stream", c.GetStream(), "fn", c.GetFunction())
	}
}

// makePlan plans for the current state and function table.
func (l *leaderLoop) makePlan() *planner {
	now, names := time.Now(), l.config.Names
	p := &planner{maxStreams: l.config.MaxStreams, nowUnixMs: now.UnixMilli(), functions: map[string]tableFunction{}}
	streamCount := 0
	l.config.Node.View(func(m *fsm.Machine) {
		names.LoadHomeNamespace(m)
		streamCount, _ = fsm.StateOf[*stream.State](m).Counts()
	})
	if streamCount == 0 && l.declarations.isEmpty() {
		return p
	}
	var apart environment.Rules // as the records show it, which may arrive before the rules
	for _, entry := range l.config.Table.All() {
		record := entry.Record
		if record.GetWorkload() == record.GetName() && !record.GetTrustsOtherNamespaces() {
			apart = environment.Rules{AreApart: true, Own: record.GetOwnNamespace(), OwnIsEnvironment: true}
		}
		if reason := names.HoldReason(record); reason != "" {
			for _, wanted := range declarationOf(entry).streams {
				p.refusals = append(p.refusals, Refusal{Stream: wanted.Name, Function: record.GetName(), Reason: reason})
			}
			continue
		}
		storedName := names.StoredName(record.GetName(), record.GetWorkload())
		// The table briefly has a workload under two names after the watched namespaces have changed.
		current, found := names.Lookup(storedName)
		if found {
			record = current.Record
			p.functions[storedName] = tableFunction{declarationOf(current), record.GetName(), record.GetVersion()}
		}
	}
	stillMissing, longAbsent := map[string]time.Time{}, map[string]bool{}
	l.View(func(m *fsm.Machine, d Directory) {
		p.Directory = d
		if !p.rules.AreApart {
			p.rules = apart
		}
		p.isGone = func(storedName string, maxAge time.Duration) bool {
			since, wasMissing := l.missingSince[storedName]
			if !wasMissing || names.IsUnwatched(m, storedName) { // it may exist where no scaler looks
				since = now
			}
			stillMissing[storedName] = since
			goneAt := since.Add(l.config.AbsenceTimeout)
			if !now.Before(goneAt) {
				longAbsent[storedName] = true
				goneAt = since.Add(maxAge)
			}
			if now.Before(goneAt) { // a time in the past would override the delay after a failed proposal
				l.schedulePass(goneAt)
				return false
			}
			return true
		}
		p.plan()
	})
	slices.SortStableFunc(p.refusals, func(a, b Refusal) int { return cmp.Compare(a.Stream, b.Stream) })
	l.missingSince = stillMissing
	l.longAbsent.Store(&longAbsent)
	if p.awaitsUpgrade {
		l.schedulePass(now.Add(retryInterval))
	}
	if p.nextDeletionUnixMs != 0 {
		l.schedulePass(time.UnixMilli(p.nextDeletionUnixMs))
	}
	return p
}

// publishRefusals makes the refusals available to AllRefusals, and logs the new ones.
func (l *leaderLoop) publishRefusals(refusals []Refusal) {
	known := map[Refusal]bool{}
	for _, r := range l.AllRefusals() {
		known[r] = true
	}
	for _, r := range refusals {
		if !known[r] {
			l.config.Log.Warn("stream subscription refused", "stream", r.Stream, "fn", r.Function, "reason", r.Reason)
		}
	}
	l.refusals.Store(&refusals)
}

// sweepIfDue removes the messages that have expired or exceed a limit.
func (l *leaderLoop) sweepIfDue(ctx context.Context) error {
	now := time.Now()
	command := &wire.StreamCommand{
		Version:  stream.Version2,
		MaxBytes: l.config.MaxBytes,
		Command:  &wire.StreamCommand_SweepUnixMs{SweepUnixMs: now.UnixMilli()},
		// Each append has the floor too, but the next leader may have joined after the restore and not know it.
		SequenceFloor: l.config.Node.SequenceFloor(),
	}
	var dueAtMs int64
	var isNeeded bool
	l.config.Node.View(func(m *fsm.Machine) { dueAtMs, isNeeded = fsm.StateOf[*stream.State](m).NextSweep(command) })
	if !isNeeded {
		return nil
	}
	wait := max(time.UnixMilli(dueAtMs).Sub(now), minSweepInterval-now.Sub(l.lastSweepAt))
	if wait > 0 {
		l.schedulePass(now.Add(wait))
		return nil
	}
	results, err := l.propose(ctx, command)
	if err != nil {
		return err
	}
	if !results[0].HasMore {
		l.lastSweepAt = now
	}
	l.schedulePass(now)
	return nil
}

// AllRefusals returns the declared subscriptions that are refused, sorted by stream. The result is read-only, and
// empty unless this node is the leader.
func (s *Service) AllRefusals() []Refusal {
	if refusals := s.refusals.Load(); refusals != nil {
		return *refusals
	}
	return nil
}

// Refusals returns the part of AllRefusals that concerns one stream.
func (s *Service) Refusals(name string) []Refusal {
	return slices.DeleteFunc(slices.Clone(s.AllRefusals()), func(r Refusal) bool { return r.Stream != name })
}
