package worker

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxJournal is the number of changes after which the older half of the journal is dropped.
const maxJournal = 8192

// journal lists the functions that recent commands changed, so that scalers need not read all functions after each
// registration. It is a cache in memory: no command reads it, and it may differ from node to node.
type journal struct {
	revision uint64 // before the current command
	entries  []journalEntry
}

type journalEntry struct {
	revision uint64 // before the command that changed the function
	function string
}

// beginCommand starts a command that is applied at the given revision.
func (j *journal) beginCommand(revision uint64) {
	j.revision = revision
	if len(j.entries) < maxJournal {
		return
	}
	cut := len(j.entries) / 2
	for cut < len(j.entries) && j.entries[cut].revision == j.entries[cut-1].revision {
		cut++ // keep or drop the entries of one command together
	}
	j.entries = slices.Delete(j.entries, 0, cut)
}

// add records that the current command changes a function or its workers.
func (j *journal) add(function string) {
	j.entries = append(j.entries, journalEntry{j.revision, function})
}

// changedSince returns the functions that changed after the given revision, or nil if the journal does not
// reach back to it.
func (j *journal) changedSince(revision uint64) map[string]bool {
	changed, found := map[string]bool{}, false
	for _, entry := range slices.Backward(j.entries) {
		if found && entry.revision != revision {
			break
		}
		changed[entry.function], found = true, entry.revision == revision
	}
	if !found {
		return nil
	}
	return changed
}

// revision identifies the content of all records. It is the same on every node.
func (s *State) revision() uint64 { return s.hashSum + 1 }

// Changes returns what has changed since knownRevision, or all records if that revision is too old. Unlike
// List, it includes expired functions, which the scaler drops itself.
func (s *State) Changes(nowUnixMs int64, knownRevision uint64) *wire.WatchWorkersResponse {
	list := &wire.WatchWorkersResponse{Revision: s.revision(), NowUnixMs: nowUnixMs, Partial: true}
	if knownRevision == s.revision() {
		return list
	}
	changed := s.journal.changedSince(knownRevision)
	if changed == nil {
		list.Partial, list.Workers = false, slices.Collect(maps.Values(s.workers))
		for _, f := range s.functions {
			list.Functions = append(list.Functions, f.record)
		}
		return list
	}
	for name := range changed {
		if f := s.functions[name]; f != nil {
			list.Functions = append(list.Functions, f.record)
		} else {
			list.Removed = append(list.Removed, name)
		}
	}
	for _, w := range s.workers {
		if changed[w.GetFunction()] {
			list.Workers = append(list.Workers, w)
		}
	}
	return list
}
