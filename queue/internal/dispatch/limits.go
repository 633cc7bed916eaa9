package dispatch

import "time"

// Limits controls what the queue retains, and for how long. A count of 0 means no limit.
type Limits struct {
	HistoryAge                               time.Duration // retention of succeeded and cancelled calls; at least minHistoryAge
	DeadAge                                  time.Duration // retention of dead letters; default 7 days
	KeepFinished/*→MaxFinishedCalls*/ uint64 // succeeded and cancelled calls
	KeepDead/*→MaxDeadLetters*/ uint64       // across all functions; the function with the most loses its oldest
	KeepDeadOf/*→MaxDeadLettersPerFunction*/ uint64
	OrphanDeadAge                                         time.Duration // when calls of a deleted function become dead letters; default 24 h
	UploadIdle/*→UploadIdleTimeout*/ time.Duration        // an upload without a new part for this long is dropped; default 60 s
	HousekeepEvery/*→HousekeepingInterval*/ time.Duration // default 30 s
}

// minHistoryAge is the minimum time for which a resubmitted call ID is recognized as a duplicate.
const minHistoryAge = 10 * time.Minute

func (l Limits) withDefaults() Limits {
	l.HistoryAge = max(l.HistoryAge, minHistoryAge)
	if l.DeadAge <= 0 {
		l.DeadAge = 7 * 24 * time.Hour
	}
	if l.OrphanDeadAge <= 0 {
		l.OrphanDeadAge = 24 * time.Hour
	}
	if l.UploadIdle <= 0 {
		l.UploadIdle = time.Minute
	}
	if l.HousekeepEvery <= 0 {
		l.HousekeepEvery = 30 * time.Second
	}
	return l
}
