package decide

import "time"

const (
	// promptWakeWindow is how soon after its stop a wake counts as prompt. It covers the usual delays of clients that
	// reconnect by themselves, such as the 3 s of an EventSource.
	promptWakeWindow = 5 * time.Second
	// minWakeLoop is how many prompt wakes in a row are a problem.
	minWakeLoop = 3
	// wakeLoopGrace is how much longer than twice its last cycle a function stays awake before its loop is over.
	wakeLoopGrace = time.Minute
)

// WakeLoop counts how often in a row a function was woken right after it went to sleep. The zero value is ready to use.
type WakeLoop struct {
	count     int
	stoppedAt time.Time     // the last moment at which it was seen stopping for sleep; zero after a wake
	wokenAt   time.Time     // of the last prompt wake
	cycle     time.Duration // between the last two prompt wakes
}

// BeginSleep records that the function's connections are being closed, or its replicas stopped, because it is idle.
func (l *WakeLoop) BeginSleep(now time.Time) { l.stoppedAt = now }

// Observe records whether the function should run, and whether a replica has not ended yet.
func (l *WakeLoop) Observe(now time.Time, isWanted, hasProcess bool) {
	switch {
	case l.stoppedAt.IsZero():
	case now.Sub(l.stoppedAt) > promptWakeWindow:
		*l = WakeLoop{}
	case isWanted:
		if l.count > 0 {
			l.cycle = now.Sub(l.wokenAt)
		}
		l.count++
		l.wokenAt = now
		l.stoppedAt = time.Time{}
	case hasProcess:
		l.stoppedAt = now
	}
}

// Count returns the number of prompt wakes in a row, or 0 if they are no problem.
func (l *WakeLoop) Count(now time.Time) int {
	if l.count < minWakeLoop || now.Sub(l.wokenAt) > 2*l.cycle+wakeLoopGrace {
		return 0
	}
	return l.count
}
