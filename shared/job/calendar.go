package job

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
)

// Calendar tracks when cron schedules are due. An instant is one point in time that a schedule matches.
// Calendar never reads the clock, and its zero value is empty and ready to use.
type Calendar struct {
	entries     map[[16]byte]*calendarEntry
	byCheckTime entryHeap
}

type calendarEntry struct {
	id               [16]byte
	job              string
	schedule         cron.Schedule
	startingDeadline time.Duration // how late a run may start; 0 for no limit
	handledThrough   time.Time     // instants up to this time are already handled
	checkAt          time.Time     // when TakeDue next examines the entry
	index            int           // in the heap
}

// DueSchedule is a schedule and an instant at which it was due.
type DueSchedule struct {
	ID      [16]byte // of the schedule
	Job     string
	Instant time.Time
}

// Len returns the number of schedules.
func (c *Calendar) Len() int { return len(c.byCheckTime) }

// NextCheckAt returns when TakeDue should next be called, or zero if there are no schedules.
func (c *Calendar) NextCheckAt() time.Time {
	if len(c.byCheckTime) == 0 {
		return time.Time{}
	}
	return c.byCheckTime[0].checkAt
}

// Add adds a schedule whose instants after handledThrough are still to run. Adding a known schedule has no
// effect unless handledThrough is earlier than before, which happens when the queue service resends the
// schedule after its clock was set back.
func (c *Calendar) Add(id [16]byte, jobName string, schedule Schedule, handledThrough time.Time) error {
	cronSchedule, err := schedule.Check()
	if err != nil {
		return fmt.Errorf("read a schedule of job %s: %w", jobName, err)
	}
	if existing := c.entries[id]; existing != nil {
		if handledThrough.Before(existing.handledThrough) {
			existing.handledThrough, existing.checkAt = handledThrough, nextInstant(cronSchedule, handledThrough)
			heap.Fix(&c.byCheckTime, existing.index)
		}
		return nil
	}
	if c.entries == nil {
		c.entries = map[[16]byte]*calendarEntry{}
	}
	e := &calendarEntry{
		id:             id,
		job:            jobName,
		schedule:       cronSchedule,
		handledThrough: handledThrough,
		checkAt:        nextInstant(cronSchedule, handledThrough),
	}
	if schedule.StartingDeadlineSeconds != nil {
		e.startingDeadline = time.Duration(*schedule.StartingDeadlineSeconds) * time.Second
	}
	c.entries[id] = e
	heap.Push(&c.byCheckTime, e)
	return nil
}

// nextInstant returns the first instant after t. A very rare schedule (29 February on a Monday) has none for
// years, and is checked again after one year.
func nextInstant(cronSchedule cron.Schedule, t time.Time) time.Time {
	if at := cronSchedule.Next(t); !at.IsZero() {
		return at
	}
	return t.AddDate(1, 0, 0)
}

// TakeDue returns up to limit schedules that are due. If several instants of a schedule have passed, only the
// latest counts, and it is returned in missed if it is past its deadline. A due instant is returned again
// later unless MarkFired or Remove is called.
func (c *Calendar) TakeDue(now time.Time, limit int) (due, missed []DueSchedule) {
	for len(due) < limit && len(c.byCheckTime) > 0 && !c.byCheckTime[0].checkAt.After(now) {
		e := c.byCheckTime[0]
		instant := e.schedule.Latest(e.handledThrough, now)
		dueSchedule := DueSchedule{ID: e.id, Job: e.job, Instant: instant}
		switch {
		case instant.IsZero():
			e.checkAt = nextInstant(e.schedule, now)
		case e.startingDeadline > 0 && now.Sub(instant) > e.startingDeadline:
			missed = append(missed, dueSchedule)
			e.handledThrough, e.checkAt = instant, nextInstant(e.schedule, now)
		default:
			due = append(due, dueSchedule)
			// Retry with a growing delay in case the run cannot start now, because the previous one is still
			// running or a limit is reached.
			e.checkAt = now.Add(min(max(now.Sub(instant)/10, minRetryDelay), maxRetryDelay))
		}
		heap.Fix(&c.byCheckTime, 0)
	}
	return due, missed
}

const (
	minRetryDelay = time.Second
	maxRetryDelay = time.Minute
)

// MarkFired records that a run was created for d, and advances the schedule to its next instant.
func (c *Calendar) MarkFired(d DueSchedule) {
	if e := c.entries[d.ID]; e != nil && d.Instant.After(e.handledThrough) {
		e.handledThrough, e.checkAt = d.Instant, nextInstant(e.schedule, d.Instant)
		heap.Fix(&c.byCheckTime, e.index)
	}
}

// RetrySoon makes d due again shortly. It is used when the outcome of firing d is unknown.
func (c *Calendar) RetrySoon(d DueSchedule, now time.Time) {
	if e := c.entries[d.ID]; e != nil {
		e.checkAt = now.Add(minRetryDelay)
		heap.Fix(&c.byCheckTime, e.index)
	}
}

// Remove removes a schedule.
func (c *Calendar) Remove(id [16]byte) {
	if e := c.entries[id]; e != nil {
		heap.Remove(&c.byCheckTime, e.index)
		delete(c.entries, id)
	}
}

// entryHeap is a heap.Interface with the earliest checkAt on top.
type entryHeap []*calendarEntry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return h[i].checkAt.Before(h[j].checkAt) }
func (h entryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *entryHeap) Push(x any) {
	e := x.(*calendarEntry)
	e.index = len(*h)
	*h = append(*h, e)
}
func (h *entryHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return e
}
