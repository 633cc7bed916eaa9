package workload

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// pauseState records which functions an operator has paused, that is, holds at zero replicas. Its map is
// replaced, never modified.
type pauseState struct {
	notReadYet   bool
	pausedAt     map[string]time.Time // when this scaler learned of each pause, by Set.PauseKey
	ownNamespace string
}

// MarkPausesUnknown marks the pauses as unknown until SetPauses is called.
func (s *Set) MarkPausesUnknown() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pauses.notReadYet = true
	s.snapshot = nil
}

// SetPauses takes the pauses and the recorded previews from the queue's overrides, as read at readAt.
// It ignores a read older than the last.
func (s *Set) SetPauses(readAt time.Time, overrides []*wire.Override) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if readAt.Before(s.pausesReadAt) {
		return
	}
	s.pausesReadAt = readAt
	s.setRecordedPreviews(overrides)
	pausedAt := map[string]time.Time{}
	for subject := range override.ActivePauses(overrides) {
		learnedAt, known := s.pauses.pausedAt[subject]
		if !known {
			learnedAt = s.now()
		}
		pausedAt[subject] = learnedAt
	}
	if s.pauses.notReadYet || !maps.Equal(pausedAt, s.pauses.pausedAt) {
		s.pauses = pauseState{pausedAt: pausedAt, ownNamespace: s.Namespace}
		s.invalidateSnapshot()
	}
}

// PauseKey returns the name under which a pause of the function is stored.
func (s *Set) PauseKey(fn *Function) string {
	return override.PauseSubject(fn.Name, fn.Namespace, s.Namespace)
}

// PausesKnown reports whether the pauses have been read. Until then, no function may be started.
func (v *Snapshot) PausesKnown() bool { return !v.pauses.notReadYet }

// PausedSince returns when this scaler learned that f is paused, and whether it is.
func (v *Snapshot) PausedSince(f *Function) (since time.Time, paused bool) {
	if len(v.pauses.pausedAt) == 0 || f.Kind == wire.KindWorker {
		return time.Time{}, false
	}
	since, paused = v.pauses.pausedAt[override.PauseSubject(f.Name, f.Namespace, v.pauses.ownNamespace)]
	return since, paused
}

// IsPaused reports whether an operator has paused f.
func (v *Snapshot) IsPaused(f *Function) bool {
	_, paused := v.PausedSince(f)
	return paused
}

// PausedKeys returns the sorted names under which pauses are stored (see Set.PauseKey), including those of
// functions that do not exist at the moment.
func (v *Snapshot) PausedKeys() []string { return slices.Sorted(maps.Keys(v.pauses.pausedAt)) }
