package replica

import (
	"errors"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrStopped means that the container of the function, or of a dependency, was stopped by its user and stays so.
var ErrStopped = errors.New("the function or a dependency was stopped manually")

// Stopped reports whether the container of this function itself was stopped manually, and stays so.
func (f *Function) Stopped() bool { return f.Record().GetStoppedBy() == f.name }

// StoppedBy returns the function whose manual stop makes requests fail: this one or a dependency. It is empty if there
// is none, if the stop may still be part of a restart, or if an operator has woken the stopped function since.
func (f *Function) StoppedBy(now time.Time) string {
	record := f.Record()
	stoppedBy, stoppedAt := record.GetStoppedBy(), time.UnixMilli(record.GetStoppedAtUnixMs())
	if stoppedBy == "" || record.GetDesiredReplicas() > 0 || now.Sub(stoppedAt) < wire.UserStopWait {
		return ""
	}
	if stopped, ok := f.set.Get(stoppedBy); ok && stopped.RecentOperatorWake(now).After(stoppedAt) {
		return ""
	}
	return stoppedBy
}

// NoteOperatorWake records that an operator wakes the function, which ends an earlier manual stop.
func (f *Function) NoteOperatorWake(now time.Time) { f.operatorWakeUnixMs.Store(now.UnixMilli()) }

// RecentOperatorWake returns the time of an operator's wake at this edge within wire.UserStopWait, or zero.
func (f *Function) RecentOperatorWake(now time.Time) time.Time {
	if wokenAt := time.UnixMilli(f.operatorWakeUnixMs.Load()); now.Sub(wokenAt) < wire.UserStopWait {
		return wokenAt
	}
	return time.Time{}
}
