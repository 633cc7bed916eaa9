package functiontable

import "slices"

// WaitsForOthers reports whether the function's calls wait for a pause, an exclusive group or a dependency.
func (e *Entry) WaitsForOthers() bool {
	return e.waitsForPauseOrTurn() || e.Record.WaitsForDependency()
}

// IsHeldBack is like Entry.WaitsForOthers, but a dependency counts only while it is starting and none has failed to.
func (t *Table) IsHeldBack(e *Entry) bool {
	if e.waitsForPauseOrTurn() {
		return true
	}
	if !e.Record.WaitsForDependency() {
		return false
	}
	dependencies := t.dependenciesOf(e)
	return slices.ContainsFunc(dependencies, (*Entry).isComingUp) &&
		!slices.ContainsFunc(dependencies, (*Entry).hasFailed)
}

// IsStartingOrHeldBack reports whether it is normal that the named function is not ready.
func (t *Table) IsStartingOrHeldBack(name string) bool {
	e, ok := t.Get(name)
	return ok && (t.IsHeldBack(e) || (e.Record.GetDesiredReplicas() > 0 && !e.hasFailed()))
}

func (e *Entry) waitsForPauseOrTurn() bool {
	return e.Record.GetPausedBy() != "" || e.Record.GetGroupHolder() != ""
}

func (e *Entry) isComingUp() bool { return e.Record.IsComingUp() }

func (e *Entry) hasFailed() bool {
	return len(e.Record.GetProblems()) > 0 || e.Record.GetLastFailedStart() != nil
}

// dependenciesOf returns the known functions that e depends on, directly or not.
func (t *Table) dependenciesOf(e *Entry) []*Entry {
	found := []*Entry{e}
	isFound := map[string]bool{e.Record.GetName(): true}
	for i := 0; i < len(found); i++ {
		spec := found[i].Spec
		if spec == nil {
			spec = newEntry(found[i].Record).Spec
		}
		for _, name := range spec.DependsOn {
			if dependency, ok := t.Get(name); ok && !isFound[name] {
				isFound[name] = true
				found = append(found, dependency)
			}
		}
	}
	return found[1:]
}
