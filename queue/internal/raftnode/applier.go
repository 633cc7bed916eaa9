package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// maxTrailingEntries limits the trailing entries: those that stay in the log after a snapshot, so that a slow
// follower can catch up from them. Their number is derived from the sizes of recent entries, so this is also
// how many sizes are remembered.
const maxTrailingEntries = 8192

var errNodeFailed = errors.New("node has failed, see its log")

// applier implements raft.FSM on top of the state machine and its store. Raft calls it from one goroutine,
// and calls Persist from another.
type applier struct {
	store    *statestore.Store
	log      *slog.Logger
	failNode func(error)

	// commitMu is held while the machine has applied entries that are not all in the store yet. Lock it
	// before mu.
	commitMu     sync.Mutex
	mu           sync.RWMutex // guards machine and recentHashes
	machine      *fsm.Machine
	recentHashes recentHashes

	// failed is set after a fatal error. Nothing is applied or snapshotted after that.
	failed atomic.Bool
	// hasReceivedEntries is set by the first batch. Until then, Raft logs an error when it is asked for a snapshot.
	hasReceivedEntries atomic.Bool
	// listeners are the functions registered with Node.OnChange.
	listeners         atomic.Pointer[[]func(uint64, []fsm.Change)]
	appliedIndex      watchedIndex
	logGrowth         logGrowth
	formatUse         formatUse
	membershipVersion atomic.Uint64 // hash of the last applied membership; 0 if none since startup
}

var (
	_ raft.BatchingFSM = (*applier)(nil)
	_ raft.FSMSnapshot = fsmSnapshot{}
)

// newApplier loads the state from the store's file. Log entries above the file's index will be applied again.
func newApplier(s *statestore.Store, log *slog.Logger, fail func(error)) (*applier, error) {
	machine, err := loadMachine(s)
	if err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	a := &applier{store: s, log: log, failNode: fail, machine: machine}
	a.listeners.Store(&[]func(uint64, []fsm.Change){})
	a.appliedIndex.init()
	a.appliedIndex.advance(machine.AppliedIndex())
	a.logGrowth.snapshotDue = notify.NewSignal()
	return a, nil
}

// loadMachine builds a state machine from the store's file.
func loadMachine(s *statestore.Store) (*fsm.Machine, error) {
	machine, err := fsm.Load(s.DurableIndex(), s.ForEachRecord, kinds...)
	if err != nil {
		return nil, err
	}
	// No record holds the size of a retained function response, so these sizes are read from the store.
	return machine, machine.LoadResponseSizes(s.PayloadSize)
}

// Apply applies one entry. Raft uses ApplyBatch.
func (a *applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch returns []fsm.Result or an error for each entry. After the first entry that cannot be applied, it applies
// nothing more.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	for i := range responses {
		responses[i] = errNodeFailed
	}
	if a.failed.Load() {
		return responses
	}
	if err := a.applyBatch(logs, responses); err != nil {
		a.failed.Store(true)
		a.failNode(err)
	}
	return responses
}

// applyBatch applies the entries and fills in responses, which has one element for each.
func (a *applier) applyBatch(logs []*raft.Log, responses []any) (err error) {
	a.hasReceivedEntries.Store(true)
	a.logGrowth.add(logs)
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			a.membershipVersion.Store(hashMembership(l.Data))
		}
	}
	logs, responses = a.skipApplied(logs, responses)
	if len(logs) == 0 {
		return nil
	}
	batches := make([]raftcmd.Batch, len(logs))
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if batches[i], err = a.decodeEntry(l.Data); err != nil {
			// The batch's earlier entries are not applied either. The next start replays them from the log.
			return fmt.Errorf("reading entry %d (term %d): %w", l.Index, l.Term, err)
		}
		a.formatUse.record(l.Index, l.Data[0], batches[i])
	}
	changes := make([][]fsm.Change, len(logs))
	results := make([]any, len(logs))
	if err := a.applyAndStore(logs, batches, results, changes); err != nil {
		return err
	}
	copy(responses, results)
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			a.notifyListeners(l.Index, changes[i])
		}
	}
	a.appliedIndex.advance(logs[len(logs)-1].Index)
	return nil
}

// decodeEntry decodes an entry. It fails if this release does not know all of the entry's commands, including those of
// kinds.
func (a *applier) decodeEntry(entry []byte) (b raftcmd.Batch, err error) {
	b, err = raftcmd.Decode(entry)
	// The first byte of an entry is its encoding version.
	if err == nil && entry[0] >= raftcmd.VersionWithKinds {
		a.readMachine(func(m *fsm.Machine) { err = m.CheckKinds(b) })
	}
	return b, err
}

// skipApplied drops the leading entries that the state already contains. A snapshot is the store's file,
// which may contain entries beyond the index that Raft has recorded for it, so Raft replays such entries
// after a restart or a restore. No proposer is waiting for their responses.
func (a *applier) skipApplied(logs []*raft.Log, responses []any) ([]*raft.Log, []any) {
	skipCount := 0
	a.readMachine(func(m *fsm.Machine) {
		for skipCount < len(logs) && logs[skipCount].Index <= m.AppliedIndex() {
			skipCount++
		}
	})
	return logs[skipCount:], responses[skipCount:]
}

// applyAndStore applies the batches to the machine and commits the resulting writes to the store. All four
// slices have one element per log entry; it fills in results and changes.
func (a *applier) applyAndStore(
	logs []*raft.Log, batches []raftcmd.Batch, results []any, changes [][]fsm.Change,
) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("applying entries %d to %d: panic: %v\n%s",
				logs[0].Index, logs[len(logs)-1].Index, p, debug.Stack())
		}
	}()
	a.commitMu.Lock()
	defer a.commitMu.Unlock()
	var allOps []fsm.Op
	lastCommandIndex := uint64(0)
	func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		for i, l := range logs {
			if l.Type != raft.LogCommand {
				continue
			}
			entryResults, entryChanges, ops := a.machine.Apply(l.Index, batches[i])
			a.recentHashes.record(a.machine)
			results[i] = entryResults
			changes[i] = entryChanges
			// Listeners take nil to mean that the whole state was replaced.
			if changes[i] == nil {
				changes[i] = []fsm.Change{}
			}
			if allOps == nil {
				allOps = ops
			} else {
				allOps = append(allOps, ops...)
			}
			lastCommandIndex = l.Index
		}
	}()
	if lastCommandIndex == 0 {
		return nil
	}
	if err := a.store.Commit(lastCommandIndex, allOps); err != nil {
		return fmt.Errorf("storing entries up to %d: %w", lastCommandIndex, err)
	}
	return nil
}

func (a *applier) notifyListeners(index uint64, changes []fsm.Change) {
	for _, f := range *a.listeners.Load() {
		f(index, changes)
	}
}

func (a *applier) addListener(f func(uint64, []fsm.Change)) {
	for {
		old := a.listeners.Load()
		extended := append(slices.Clone(*old), f)
		if a.listeners.CompareAndSwap(old, &extended) {
			return
		}
	}
}

func (a *applier) readMachine(read func(*fsm.Machine)) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	read(a.machine)
}

// Snapshot returns a snapshot that refers to the store's file. Its Persist method flushes that file.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.failed.Load() {
		return nil, errNodeFailed // a failed node's state must not reach other nodes
	}
	return fsmSnapshot{a}, nil
}

// fsmSnapshot is a snapshot by reference: it copies no data. See logstore.SnapshotStore.
type fsmSnapshot struct{ a *applier }

// Persist makes the store's file durable up to the sink's index, because Raft compacts the log next.
func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if s.a.failed.Load() {
		return errors.Join(errNodeFailed, sink.Cancel())
	}
	// Closing a sink to which nothing was written flushes the store.
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finishing the snapshot: %w", err)
	}
	return nil
}

// Release implements raft.FSMSnapshot. It does nothing.
func (fsmSnapshot) Release() {}

// Restore replaces the store and the machine with the leader's snapshot, which the snapshot sink has already
// written to the store's incoming file; it does not read r. If no snapshot was received, the caller is
// raft.RecoverCluster restoring the node's own snapshot, which the state already contains.
func (a *applier) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }()
	a.commitMu.Lock()
	defer a.commitMu.Unlock()
	if !a.store.HasIncoming() {
		return nil
	}
	if err := a.store.InstallIncoming(); err != nil {
		a.failed.Store(true)
		a.failNode(err)
		return err
	}
	index := a.store.DurableIndex()
	restoredMachine, err := loadMachine(a.store)
	if err != nil {
		a.failed.Store(true)
		err = fmt.Errorf("loading the restored state: %w", err)
		a.failNode(err)
		return err
	}
	a.mu.Lock()
	a.machine = restoredMachine
	clear(a.recentHashes[:])
	a.mu.Unlock()
	a.logGrowth.reset()
	a.membershipVersion.Store(0)
	// Nil changes tell the listeners that the whole state was replaced.
	a.notifyListeners(index, nil)
	a.appliedIndex.advance(index)
	return nil
}

// watchedIndex is an increasing log index that goroutines can wait for.
type watchedIndex struct {
	mu      sync.Mutex // guards the fields below
	value   uint64
	changed chan struct{} // closed and replaced at each advance
}

func (w *watchedIndex) init() { w.changed = make(chan struct{}) }

func (w *watchedIndex) advance(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index <= w.value {
		return
	}
	w.value = index
	close(w.changed)
	w.changed = make(chan struct{})
}

// get returns the index and a channel that is closed when it next advances.
func (w *watchedIndex) get() (uint64, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.value, w.changed
}

// wait blocks until the value has reached index or ctx is done.
func (w *watchedIndex) wait(ctx context.Context, index uint64) error {
	for {
		value, changed := w.get()
		if value >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("waiting until entry %d is applied (at %d): %w", index, value, ctx.Err())
		}
	}
}
