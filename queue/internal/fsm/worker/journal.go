package worker

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxJournalEntries is the number of changes after which the older half of the journal is dropped.
const maxJournalEntries = 8192

// journal lists the functions that recent commands changed. Scalers poll ChangesSince to build the function table, and
// the journal saves them from reading all functions each time a worker registers.
//
// The journal is kept only in memory. It may differ from node to node, which is safe because it never affects
// the result of a Raft command.
type journal struct {
	revisionBeforeCommand uint64 // the state's revision when the current command began
	entries               []journalEntry
}

type journalEntry struct {
	revisionBeforeCommand uint64 // the state's revision when the command that changed the function began
	function              string
}

// beginCommand starts a command that is applied at the given revision.
func (j *journal) beginCommand(revision uint64) {
	j.revisionBeforeCommand = revision
	if len(j.entries) < maxJournalEntries {
		return
	}
	dropCount := len(j.entries) / 2
	for dropCount < len(j.entries) &&
		j.entries[dropCount].revisionBeforeCommand == j.entries[dropCount-1].revisionBeforeCommand {
		dropCount++ // keep or drop the entries of one command together
	}
	j.entries = slices.Delete(j.entries, 0, dropCount)
}

// add records that the current command changes a function or its workers.
func (j *journal) add(function string) {
	j.entries = append(j.entries, journalEntry{j.revisionBeforeCommand, function})
}

// changedSince returns the functions that changed after the given revision, or nil if the journal does not
// reach back to it.
func (j *journal) changedSince(revision uint64) map[string]bool {
	changedFunctions, reachedRevision := map[string]bool{}, false
	for _, entry := range slices.Backward(j.entries) {
		if reachedRevision && entry.revisionBeforeCommand != revision {
			break
		}
		changedFunctions[entry.function] = true
		reachedRevision = entry.revisionBeforeCommand == revision
	}
	if !reachedRevision {
		return nil
	}
	return changedFunctions
}

// revision returns a hash that identifies the content of all function and worker records. It is the same on
// every node. Revisions can be compared only for equality, because they do not increase. Adding 1 keeps the
// empty state from having revision 0, which a reader passes when it knows none.
func (s *State) revision() uint64 { return s.hashSum + 1 }

// ChangesSince returns the functions and workers that have changed since knownRevision, with Partial set, or all
// records if that revision is too old. Unlike List, it includes functions that have been without workers for
// longer than their retention period, because the scaler drops those itself.
func (s *State) ChangesSince(nowUnixMs int64, knownRevision uint64) *wire.WatchWorkersResponse {
	response := &wire.WatchWorkersResponse{Revision: s.revision(), NowUnixMs: nowUnixMs, Partial: true}
	if knownRevision == s.revision() {
		return response
	}
	changedFunctions := s.journal.changedSince(knownRevision)
	if changedFunctions == nil {
		response.Partial, response.Workers = false, slices.Collect(maps.Values(s.workers))
		for _, f := range s.functions {
			response.Functions = append(response.Functions, f.record)
		}
		return response
	}
	for name := range changedFunctions {
		if f := s.functions[name]; f != nil {
			response.Functions = append(response.Functions, f.record)
		} else {
			response.Removed = append(response.Removed, name)
		}
	}
	for _, w := range s.workers {
		if changedFunctions[w.GetFunction()] {
			response.Workers = append(response.Workers, w)
		}
	}
	return response
}

// NamesChangedSince returns the current revision and the names that have changed since knownRevision. names is nil if
// that revision is too old to tell.
func (s *State) NamesChangedSince(knownRevision uint64) (names map[string]bool, revision uint64) {
	if knownRevision == s.revision() {
		return map[string]bool{}, knownRevision
	}
	return s.journal.changedSince(knownRevision), s.revision()
}
