package dispatch

import "time"

// Limits controls what the queue retains, and for how long. In the Max fields, 0 means no limit.
type Limits struct {
	// FinishedCallRetention is how long succeeded and cancelled calls are retained. It is at least
	// minFinishedCallRetention.
	FinishedCallRetention time.Duration
	// DeadLetterRetention is how long dead letters are retained. The default is 7 days.
	DeadLetterRetention time.Duration
	// MaxFinishedCalls limits the number of retained succeeded and cancelled calls.
	MaxFinishedCalls uint64
	// MaxDeadLetters limits the dead letters of all functions together. The function with the most loses its oldest.
	MaxDeadLetters uint64
	// MaxDeadLettersPerFunction limits the dead letters of each function.
	MaxDeadLettersPerFunction uint64
	// OrphanedCallTimeout is how long the calls of a deleted function wait before they become dead letters. The default
	// is 24 hours.
	OrphanedCallTimeout time.Duration
	// UploadIdleTimeout is how long an upload, a large call body that is sent in parts, is kept without a new
	// part. The default is 60 seconds.
	UploadIdleTimeout time.Duration
	// HousekeepingInterval is how often these limits are enforced. The default is 30 seconds.
	HousekeepingInterval time.Duration
}

// minFinishedCallRetention ensures that a call ID that is submitted again within this time is recognized as a
// duplicate.
const minFinishedCallRetention = 10 * time.Minute

func (l Limits) withDefaults() Limits {
	l.FinishedCallRetention = max(l.FinishedCallRetention, minFinishedCallRetention)
	if l.DeadLetterRetention <= 0 {
		l.DeadLetterRetention = 7 * 24 * time.Hour
	}
	if l.OrphanedCallTimeout <= 0 {
		l.OrphanedCallTimeout = 24 * time.Hour
	}
	if l.UploadIdleTimeout <= 0 {
		l.UploadIdleTimeout = time.Minute
	}
	if l.HousekeepingInterval <= 0 {
		l.HousekeepingInterval = 30 * time.Second
	}
	return l
}
