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
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// ringSize is for how many entries the sizes are remembered. No more entries are ever kept behind a snapshot.
const ringSize = 8192

var errFailed = errors.New("node has failed, see its log")

// applier is the state machine as raft sees it. Raft calls it from one goroutine, and Persist from another.
type applier struct {
	store *statestore.Store
	log   *slog.Logger
	fail  func(error)

	// committing is held while the machine has entries that are not all in the store yet. It is taken before mu.
	committing sync.Mutex
	mu         sync.RWMutex // guards machine
	machine    *fsm.Machine

	failed    atomic.Bool
	listeners atomic.Pointer[[]func(uint64, []fsm.Change)]
	index     waitIndex
	sizes     logSizes
	members   atomic.Uint64 // version of the membership that was applied last; 0: none since the start
}

var (
	_ raft.BatchingFSM = (*applier)(nil)
	_ raft.FSMSnapshot = snapshot{}
)

// newApplier begins at the index of the store's file. Log entries above it are applied again.
func newApplier(s *statestore.Store, log *slog.Logger, fail func(error)) (*applier, error) {
	machine, err := load(s)
	if err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	a := &applier{store: s, log: log, fail: fail, machine: machine}
	a.listeners.Store(&[]func(uint64, []fsm.Change){})
	a.index.init()
	a.index.advance(machine.Applied())
	a.sizes.due = notify.New()
	return a, nil
}

// load makes a machine from the store's file.
func load(s *statestore.Store) (*fsm.Machine, error) {
	machine, err := fsm.Load(s.Durable(), s.Each, kinds...)
	if err != nil {
		return nil, err
	}
	return machine, machine.Measure(s.PayloadSize)
}

// Apply applies one entry. Raft uses ApplyBatch.
func (a *applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch returns []fsm.Result or an error for each entry. After the first entry that cannot be applied, it applies
// nothing more.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	for i := range answers {
		answers[i] = errFailed
	}
	if a.failed.Load() {
		return answers
	}
	if err := a.applyBatch(logs, answers); err != nil {
		a.failed.Store(true)
		a.fail(err)
	}
	return answers
}

func (a *applier) applyBatch(logs []*raft.Log, answers []any) (err error) {
	a.sizes.add(logs)
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			a.members.Store(version(l.Data))
		}
	}
	logs, answers = a.news(logs, answers)
	if len(logs) == 0 {
		return nil
	}
	batches := make([]raftcmd.Batch, len(logs))
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if batches[i], err = a.decode(l.Data); err != nil {
			// The entries before it are not applied here. The next start applies them.
			return fmt.Errorf("reading entry %d (term %d): %w", l.Index, l.Term, err)
		}
	}
	changes := make([][]fsm.Change, len(logs))
	results := make([]any, len(logs))
	if err := a.execute(logs, batches, results, changes); err != nil {
		return err
	}
	copy(answers, results)
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			a.tell(l.Index, changes[i])
		}
	}
	a.index.advance(logs[len(logs)-1].Index)
	return nil
}

// decode decodes an entry, if this program knows all of its commands.
func (a *applier) decode(entry []byte) (b raftcmd.Batch, err error) {
	b, err = raftcmd.Decode(entry)
	if err == nil && entry[0] >= raftcmd.VersionKinds {
		a.view(func(m *fsm.Machine) { err = m.Readable(b) })
	}
	return b, err
}

// news returns the entries that the state does not have yet. After a start, and after a snapshot for a node that went
// on, the log brings some entries again. These get no answer, because nobody asked.
func (a *applier) news(logs []*raft.Log, answers []any) ([]*raft.Log, []any) {
	known := 0
	a.view(func(m *fsm.Machine) {
		for known < len(logs) && logs[known].Index <= m.Applied() {
			known++
		}
	})
	return logs[known:], answers[known:]
}

// execute brings the machine and the store to the new state.
func (a *applier) execute(logs []*raft.Log, batches []raftcmd.Batch, results []any, changes [][]fsm.Change) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("applying entries %d to %d: panic: %v\n%s", logs[0].Index, logs[len(logs)-1].Index, p, debug.Stack())
		}
	}()
	a.committing.Lock()
	defer a.committing.Unlock()
	var all []fsm.Op
	last := uint64(0)
	func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		for i, l := range logs {
			if l.Type != raft.LogCommand {
				continue
			}
			r, c, ops := a.machine.Apply(l.Index, batches[i])
			results[i], changes[i] = r, c
			if changes[i] == nil {
				changes[i] = []fsm.Change{}
			}
			if all == nil {
				all = ops
			} else {
				all = append(all, ops...)
			}
			last = l.Index
		}
	}()
	if last == 0 {
		return nil
	}
	if err := a.store.Commit(last, all); err != nil {
		return fmt.Errorf("storing entries up to %d: %w", last, err)
	}
	return nil
}

func (a *applier) tell(index uint64, changes []fsm.Change) {
	for _, f := range *a.listeners.Load() {
		f(index, changes)
	}
}

func (a *applier) onChange(f func(uint64, []fsm.Change)) {
	for {
		old := a.listeners.Load()
		added := append(slices.Clone(*old), f)
		if a.listeners.CompareAndSwap(old, &added) {
			return
		}
	}
}

func (a *applier) view(read func(*fsm.Machine)) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	read(a.machine)
}

// payload returns the payload of a call. Damage ends the node, because nobody may be served such data.
func (a *applier) payload(seq uint64) ([]byte, error) {
	return a.stored(func() ([]byte, error) { return a.store.Payload(seq) })
}

// part returns a part of a body in the same way.
func (a *applier) part(seq uint64, number uint32) ([]byte, error) {
	return a.stored(func() ([]byte, error) { return a.store.Part(seq, number) })
}

func (a *applier) stored(read func() ([]byte, error)) ([]byte, error) {
	payload, err := read()
	if errors.Is(err, statestore.ErrNotFound) {
		// The machine may know a call whose operations are still on their way into the store.
		a.committing.Lock()
		payload, err = read()
		a.committing.Unlock()
	}
	if errors.Is(err, statestore.ErrDamaged) {
		a.failed.Store(true)
		a.fail(err)
	}
	return payload, err
}

// Snapshot returns a reference to the store's file, once the file is flushed.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.failed.Load() {
		return nil, errFailed // nobody else may get what this node has
	}
	return snapshot{a}, nil
}

type snapshot struct{ a *applier }

// Persist makes the store's file durable up to the sink's index, because raft cuts the log next.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if s.a.failed.Load() {
		return errors.Join(errFailed, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finishing the snapshot: %w", err)
	}
	return nil
}

// Release has nothing to give back.
func (snapshot) Release() {}

// Restore replaces store and machine by the snapshot that the sink received. It reads nothing. If none was received,
// raft.RecoverCluster restores the node's own snapshot offline, and the state has that already.
func (a *applier) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }()
	a.committing.Lock()
	defer a.committing.Unlock()
	if !a.store.Incoming() {
		return nil
	}
	if err := a.store.Adopt(); err != nil {
		a.failed.Store(true)
		a.fail(err)
		return err
	}
	index := a.store.Durable()
	restored, err := load(a.store)
	if err != nil {
		a.failed.Store(true)
		err = fmt.Errorf("loading the restored state: %w", err)
		a.fail(err)
		return err
	}
	a.mu.Lock()
	a.machine = restored
	a.mu.Unlock()
	a.sizes.restored()
	a.members.Store(0)
	a.tell(index, nil)
	a.index.advance(index)
	return nil
}

// waitIndex is the applied index, and those who wait for it.
type waitIndex struct {
	mu      sync.Mutex // guards both
	value   uint64
	changed chan struct{} // closed and replaced at each advance
}

func (w *waitIndex) init() { w.changed = make(chan struct{}) }

func (w *waitIndex) advance(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index <= w.value {
		return
	}
	w.value = index
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *waitIndex) get() (uint64, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.value, w.changed
}

func (w *waitIndex) wait(ctx context.Context, index uint64) error {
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
