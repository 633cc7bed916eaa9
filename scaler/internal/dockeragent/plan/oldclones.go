package plan

import "slices"

// An old clone is a clone of an original that has been replaced. If it may overlap with the new release, it goes on
// serving, and a scaler drains it once that release is ready. It is not wanted, so it is never started again.

// SetMayOverlap says whether a clone may run beside the newest release of its function.
func (f *Function) SetMayOverlap(id string, mayOverlap bool) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.mayOverlap = mayOverlap
	}
}

// servesAsOldClone reports whether the container keeps running although it is not wanted.
func (ctr *trackedContainer) servesAsOldClone() bool { return ctr.isOldClone && ctr.Status == Running }

func (f *Function) hasOldClone() bool {
	for _, ctr := range f.containers {
		if ctr.servesAsOldClone() {
			return true
		}
	}
	return false
}

// replaceStaleClones schedules the replacement of the clones that were copied from other settings, or from an earlier
// original. If the originals are all gone, it schedules the removal of every clone instead.
func (f *Function) replaceStaleClones() {
	primary := f.primary()
	if primary == nil {
		clear(f.pendingClones)
	}
	missing := 0
	for _, ctr := range f.sortedContainers(func(ctr *trackedContainer) bool { return ctr.IsClone }) {
		switch {
		case primary == nil:
			ctr.shouldRun = false
			ctr.isOldClone = false
		case !ctr.shouldRun:
			ctr.isOldClone = ctr.servesAsOldClone() && ctr.mayOverlap
		case ctr.SettingsHash != f.SettingsHash || (ctr.SourceID != "" && ctr.SourceID != primary.ID):
			ctr.shouldRun = false
			ctr.isOldClone = ctr.Status == Running && ctr.mayOverlap
			missing++
		default: // the previous agent has created it in place of a stale one
			missing--
		}
	}
	for ; missing > 0 && f.UnclonableReason == ""; missing-- {
		f.pendingClones[f.nextFreeNumber()] = &pendingClone{}
	}
	// The function stays awake, so its new original is wanted even if Compose never starts it.
	if f.hasOldClone() && primary.Status == Created && !primary.hasTakenOver && !f.hasWantedOriginal() {
		primary.hasTakenOver = true
		primary.shouldRun = true
	}
}

// isReplacedByCompose reports whether Compose has stopped an original in order to replace it. From version 2, it
// creates the new container first.
func (f *Function) isReplacedByCompose(stopped *trackedContainer) bool {
	return slices.ContainsFunc(f.originals(), func(other *trackedContainer) bool {
		isNew := other.Status == Created && other.ReplicaNumber == stopped.ReplicaNumber
		hasItsName := other != stopped && other.Name == stopped.Name // inspections finish in any order
		return isNew && (hasItsName || stopped.signaledAt.Before(other.awaitComposeUntil))
	})
}

// stopOldClones stops the old clones that victims names, or all if the function is to have no replicas and it names
// none.
func (f *Function) stopOldClones(replicas int, victims []string) {
	for _, ctr := range f.containers {
		if slices.Contains(victims, ctr.Name) || (replicas == 0 && len(victims) == 0) {
			ctr.isOldClone = false
		}
	}
}
