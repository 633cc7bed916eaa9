package workload

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pauses records which functions an operator has paused. Its map is never modified.
type pauses struct {
	unknown      bool                 // the queue has not been read yet
	since        map[string]time.Time // by hold.Subject: when this scaler learned of the pause
	ownNamespace string
}

// RequirePauses marks the pauses as unknown until SetPauses is called.
func (s *Set) RequirePauses() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pauses.unknown, s.view = true, nil
}

// SetPauses takes the pauses from a read of the queue that began at readAt. It ignores a read older than the last.
func (s *Set) SetPauses(readAt time.Time, overrides []*wire.Override) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if readAt.Before(s.pausesReadAt) {
		return
	}
	s.pausesReadAt = readAt
	since := map[string]time.Time{}
	for subject := range hold.ActivePauses(overrides) {
		at, known := s.pauses.since[subject]
		if !known {
			at = s.now()
		}
		since[subject] = at
	}
	if s.pauses.unknown || !maps.Equal(since, s.pauses.since) {
		s.pauses = pauses{since: since, ownNamespace: s.Namespace}
		s.invalidateView()
	}
}

// PauseSubject returns the name under which a pause of the function is stored.
func (s *Set) PauseSubject(one *Function) string {
	return hold.Subject(one.Name, one.Namespace, s.Namespace)
}

// PausesKnown reports whether the pauses have been read. Until then, no function may be started.
func (v *View) PausesKnown() bool { return !v.pauses.unknown }

// PausedSince returns when this scaler learned that f is paused, and whether it is.
func (v *View) PausedSince(f *Function) (since time.Time, paused bool) {
	if len(v.pauses.since) == 0 || f.Kind == wire.KindWorker {
		return time.Time{}, false
	}
	since, paused = v.pauses.since[hold.Subject(f.Name, f.Namespace, v.pauses.ownNamespace)]
	return since, paused
}

// Paused reports whether an operator has paused f.
func (v *View) Paused(f *Function) bool {
	_, paused := v.PausedSince(f)
	return paused
}

// PausedSubjects lists all pauses in order, including those of functions that do not exist at the moment.
func (v *View) PausedSubjects() []string { return slices.Sorted(maps.Keys(v.pauses.since)) }
