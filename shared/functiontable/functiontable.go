// Package functiontable holds a program's copy of the function table (ADR 4).
//
// The table has one record per function. Records are replaced whole, and the higher version wins. A version
// is the leading scaler's epoch (its term as leader) and a sequence number. A deletion is a record marked as
// deleted, and a digest is a checksum of the whole table. A read costs an atomic load and a map lookup, and
// never waits for a writer.
package functiontable

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// numShards is the number of copy-on-write maps. A change copies one, which is about 40 entries for 10,000
// functions.
const numShards = 256

// Entry is one function's record with its decoded specification. It is immutable: a new version gets a new
// Entry.
type Entry struct {
	Record *wire.FunctionRecord
	// Spec is the default specification if the record has none or it cannot be decoded. It is nil only in a
	// table from NewWithoutSpecs.
	Spec *function.Specification
	// Err is the error from decoding the specification. It affects only this function.
	Err error
}

// Table is the function table. It is safe for concurrent use. Create it with New.
type Table struct {
	shardHashSeed    maphash.Seed
	skipSpecDecoding bool
	shards           [numShards]atomic.Pointer[map[string]*Entry]

	synced     chan struct{} // closed by MarkSynced
	syncedOnce sync.Once

	mu                 sync.Mutex // guards the fields below and writes to shards; never held while a subscriber runs
	currentFingerprint fingerprint
	recentFingerprints fingerprintHistory
	deletedAt          map[string]time.Time // when each deletion was applied, on the monotonic clock
	subscribers        []*func(*Entry)
	pendingChanges     []*Entry // changes not yet passed to subscribers; nil stands for a call of MarkSynced
	notifying          bool     // a goroutine is calling the subscribers
}

// fingerprint identifies the content of the whole table. It is the in-memory form of a digest.
type fingerprint struct {
	epoch, seq  uint64 // the highest version
	recordCount uint64
	hash        uint64 // the sum of recordHash over all records
}

// New returns an empty table that has not been synced.
func New() *Table {
	return &Table{shardHashSeed: maphash.MakeSeed(), synced: make(chan struct{}), deletedAt: map[string]time.Time{}}
}

// NewWithoutSpecs returns an empty table that saves memory by not decoding specifications. It is for a
// program that only passes records on to others. Its entries have no Spec.
func NewWithoutSpecs() *Table {
	t := New()
	t.skipSpecDecoding = true
	return t
}

func (t *Table) shardFor(name string) *atomic.Pointer[map[string]*Entry] {
	return &t.shards[maphash.String(t.shardHashSeed, name)%numShards]
}

// lookup returns the entry for name, even if it is a deletion, or nil.
func (t *Table) lookup(name string) *Entry {
	entries := t.shardFor(name).Load()
	if entries == nil {
		return nil
	}
	return (*entries)[name]
}

// Get returns the function with the given name, unless it is unknown or deleted.
func (t *Table) Get(name string) (*Entry, bool) {
	e := t.lookup(name)
	if e == nil || e.Record.Deleted {
		return nil, false
	}
	return e, true
}

// All returns the functions that are not deleted, sorted by name.
func (t *Table) All() []*Entry {
	var all []*Entry
	for i := range t.shards {
		if entries := t.shards[i].Load(); entries != nil {
			for _, e := range *entries {
				if !e.Record.Deleted {
					all = append(all, e)
				}
			}
		}
	}
	slices.SortFunc(all, func(a, b *Entry) int { return strings.Compare(a.Record.Name, b.Record.Name) })
	return all
}

// Apply stores r if it is newer than the current record, and reports whether it was. It ignores a record
// without a name or version. r must not be modified afterwards. Subscribers are called before Apply returns,
// unless another goroutine is already calling them.
func (t *Table) Apply(r *wire.FunctionRecord) (changed bool) {
	t.mu.Lock()
	changed = t.applyLocked(r)
	t.notifyAndUnlock()
	return changed
}

// ReplaceAll applies all records, which are a snapshot of another table at version upTo. It removes every
// function that is not among them, unless its record is newer than upTo.
func (t *Table) ReplaceAll(records []*wire.FunctionRecord, upTo *wire.Version) {
	listedNames := make(map[string]struct{}, len(records))
	t.mu.Lock()
	for _, r := range records {
		listedNames[r.GetName()] = struct{}{}
		t.applyLocked(r)
	}
	t.dropUnlistedLocked(listedNames, upTo, true)
	t.notifyAndUnlock()
}

// dropUnlisted removes the records that are missing from a snapshot of another table, which has listedNames
// and the version upTo. Records newer than upTo stay. Unless dropLiveRecords is set, it removes only
// deletions.
func (t *Table) dropUnlisted(listedNames map[string]struct{}, upTo *wire.Version, dropLiveRecords bool) {
	t.mu.Lock()
	t.dropUnlistedLocked(listedNames, upTo, dropLiveRecords)
	t.notifyAndUnlock()
}

// PurgeDeletions removes the deletion records that are older than age, and returns how many. Only the leading
// scaler calls it; followers drop a deletion when a pull no longer lists it.
func (t *Table) PurgeDeletions(age time.Duration) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	purgedCount := 0
	for name, deletedAt := range t.deletedAt {
		if time.Since(deletedAt) >= age {
			t.removeLocked(t.lookup(name))
			purgedCount++
		}
	}
	if purgedCount > 0 {
		t.recentFingerprints.add(t.currentFingerprint)
	}
	return purgedCount
}

// applyLocked implements Apply. t.mu must be held.
func (t *Table) applyLocked(r *wire.FunctionRecord) bool {
	if r.GetName() == "" || r.GetVersion() == nil {
		return false
	}
	old := t.lookup(r.Name)
	if old != nil && compareVersions(r.Version, old.Record.Version) <= 0 {
		return false
	}
	if old != nil {
		t.currentFingerprint.hash -= recordHash(old.Record)
	} else {
		t.currentFingerprint.recordCount++
	}
	t.currentFingerprint.hash += recordHash(r)
	if compareVersions(r.Version, t.currentFingerprint.version()) > 0 {
		t.currentFingerprint.epoch = r.Version.Epoch
		t.currentFingerprint.seq = r.Version.Seq
	}
	if r.Deleted {
		t.deletedAt[r.Name] = time.Now()
	} else {
		delete(t.deletedAt, r.Name)
	}
	e := &Entry{Record: r}
	if !t.skipSpecDecoding {
		e = newEntry(r)
	}
	t.setEntryLocked(r.Name, e)
	t.recentFingerprints.add(t.currentFingerprint)
	t.pendingChanges = append(t.pendingChanges, e)
	return true
}

// dropUnlistedLocked implements dropUnlisted. It also raises the table's version to upTo, even if no record
// has that version: the other table's newest record may have been a deletion that it has since purged. t.mu
// must be held.
func (t *Table) dropUnlistedLocked(listedNames map[string]struct{}, upTo *wire.Version, dropLiveRecords bool) {
	changed := false
	if compareVersions(upTo, t.currentFingerprint.version()) > 0 {
		t.currentFingerprint.epoch, t.currentFingerprint.seq = upTo.GetEpoch(), upTo.GetSeq()
		changed = true
	}
	for i := range t.shards {
		entries := t.shards[i].Load()
		if entries == nil {
			continue
		}
		for name, e := range *entries {
			if _, ok := listedNames[name]; ok || compareVersions(e.Record.Version, upTo) > 0 ||
				(!dropLiveRecords && !e.Record.Deleted) {
				continue
			}
			t.removeLocked(e)
			changed = true
			if !e.Record.Deleted { // subscribers see the removal as a deletion
				deletion := &wire.FunctionRecord{Name: name, Version: e.Record.Version, Deleted: true}
				t.pendingChanges = append(t.pendingChanges, newEntry(deletion))
			}
		}
	}
	if changed {
		t.recentFingerprints.add(t.currentFingerprint)
	}
}

// removeLocked removes e without lowering the table's version. t.mu must be held.
func (t *Table) removeLocked(e *Entry) {
	t.currentFingerprint.hash -= recordHash(e.Record)
	t.currentFingerprint.recordCount--
	delete(t.deletedAt, e.Record.Name)
	t.setEntryLocked(e.Record.Name, nil)
}

// setEntryLocked replaces the entry for name in a copy of its shard, or removes it if e is nil. t.mu must be
// held.
func (t *Table) setEntryLocked(name string, e *Entry) {
	shard := t.shardFor(name)
	updated := map[string]*Entry{}
	if entries := shard.Load(); entries != nil {
		updated = maps.Clone(*entries)
	}
	if e == nil {
		delete(updated, name)
	} else {
		updated[name] = e
	}
	shard.Store(&updated)
}

func newEntry(r *wire.FunctionRecord) *Entry {
	spec, err := function.Default(), error(nil)
	if len(r.Specification) > 0 {
		err = function.DecodeInto(&spec, r.Specification)
	}
	return &Entry{Record: r, Spec: &spec, Err: err}
}

// OnChange calls f with the new entry after each change. For a removed function, Record.Deleted is set. Calls
// are made one at a time, in order, and without holding a lock, so f may use the table, but it must return
// quickly. stop unsubscribes without waiting for a call in progress.
func (t *Table) OnChange(f func(*Entry)) (stop func()) {
	sub := &f
	t.mu.Lock()
	defer t.mu.Unlock()
	t.subscribers = append(slices.Clone(t.subscribers), sub)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.subscribers = slices.DeleteFunc(slices.Clone(t.subscribers), func(s *func(*Entry)) bool { return s == sub })
	}
}

// notifyAndUnlock passes the pending changes to the subscribers. It must be called with t.mu held, and
// releases it. Only one goroutine notifies at a time, and it also delivers changes that others add meanwhile.
// This keeps the order without holding a lock around subscribers, which may change the table themselves.
func (t *Table) notifyAndUnlock() {
	if t.notifying {
		t.mu.Unlock()
		return
	}
	t.notifying = true
	for len(t.pendingChanges) > 0 {
		changes, subs := t.pendingChanges, t.subscribers
		t.pendingChanges = nil
		t.mu.Unlock()
		for _, e := range changes {
			if e == nil {
				t.syncedOnce.Do(func() { close(t.synced) })
				continue
			}
			for _, f := range subs {
				(*f)(e)
			}
		}
		t.mu.Lock()
	}
	t.notifying = false
	t.mu.Unlock()
}

// MarkSynced permanently marks the table as complete. A Follower calls it after its first pull, and the
// leading scaler after it has built the table. If subscribers are being called, it takes effect once they have
// seen all earlier changes, so that their own copies of the functions are complete too.
func (t *Table) MarkSynced() {
	t.mu.Lock()
	t.pendingChanges = append(t.pendingChanges, nil)
	t.notifyAndUnlock()
}

// Synced reports whether MarkSynced has taken effect. Until then, a function that is missing from the table may
// still exist.
func (t *Table) Synced() bool {
	select {
	case <-t.synced:
		return true
	default:
		return false
	}
}

// WaitSynced blocks until the table is synced, or returns the error of ctx.
func (t *Table) WaitSynced(ctx context.Context) error {
	select {
	case <-t.synced:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
