package jobs

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/cron"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Calendar tracks when cron schedules are due. An instant is one point in time that a schedule matches.
// Calendar never reads the clock, and its zero value is empty and ready to use.
type Calendar struct {
	entries map[[16]byte]*entry
	queue   entryHeap
}

type entry struct {
	id       [16]byte
	job      string
	schedule cron.Schedule
	deadline time.Duration // how late a run may start; 0 for no limit
	last     time.Time     // instants up to this time are already handled
	checkAt  time.Time     // when TakeDue next examines the entry
	index    int           // in the heap
}

// Due is an instant at which a schedule was due.
type Due struct {
	ID      [16]byte // of the schedule
	Job     string
	Instant time.Time
}

// Len returns the number of schedules.
func (c *Calendar) Len() int { return len(c.queue) }

// Next returns when TakeDue should next be called, or zero if there are no schedules.
func (c *Calendar) Next() time.Time {
	if len(c.queue) == 0 {
		return time.Time{}
	}
	return c.queue[0].checkAt
}

// Add adds a schedule whose instants after last are still to run. Adding a known schedule has no effect
// unless last is earlier, which happens when the queue resends it after setting its clock back.
func (c *Calendar) Add(id [16]byte, name string, schedule job.Schedule, last time.Time) error {
	due, err := schedule.Check()
	if err != nil {
		return fmt.Errorf("read a schedule of job %s: %w", name, err)
	}
	if known := c.entries[id]; known != nil {
		if last.Before(known.last) {
			known.last, known.checkAt = last, nextInstant(due, last)
			heap.Fix(&c.queue, known.index)
		}
		return nil
	}
	if c.entries == nil {
		c.entries = map[[16]byte]*entry{}
	}
	e := &entry{id: id, job: name, schedule: due, last: last, checkAt: nextInstant(due, last)}
	if schedule.StartingDeadlineSeconds != nil {
		e.deadline = time.Duration(*schedule.StartingDeadlineSeconds) * time.Second
	}
	c.entries[id] = e
	heap.Push(&c.queue, e)
	return nil
}

// nextInstant returns the first instant after t. A very rare schedule (29 February on a Monday) has none for
// years, and is checked again after one year.
func nextInstant(due cron.Schedule, t time.Time) time.Time {
	if at := due.Next(t); !at.IsZero() {
		return at
	}
	return t.AddDate(1, 0, 0)
}

// TakeDue returns up to limit schedules that are due. If several instants of a schedule have passed, only the
// latest counts, and it is returned in missed if it is past its deadline. A due instant is returned again
// later unless MarkFired or Remove is called.
func (c *Calendar) TakeDue(now time.Time, limit int) (due, missed []Due) {
	for len(due) < limit && len(c.queue) > 0 && !c.queue[0].checkAt.After(now) {
		e := c.queue[0]
		instant := e.schedule.Latest(e.last, now)
		found := Due{ID: e.id, Job: e.job, Instant: instant}
		switch {
		case instant.IsZero():
			e.checkAt = nextInstant(e.schedule, now)
		case e.deadline > 0 && now.Sub(instant) > e.deadline:
			missed = append(missed, found)
			e.last, e.checkAt = instant, nextInstant(e.schedule, now)
		default:
			due = append(due, found)
			// Retry with a growing delay in case the run cannot start now, because the previous one is still
			// running or a limit is reached.
			e.checkAt = now.Add(min(max(now.Sub(instant)/10, minRetryDelay), maxRetryDelay))
		}
		heap.Fix(&c.queue, 0)
	}
	return due, missed
}

const (
	minRetryDelay = time.Second
	maxRetryDelay = time.Minute
)

// MarkFired records that a run was created for d, and advances the schedule to its next instant.
func (c *Calendar) MarkFired(d Due) {
	if e := c.entries[d.ID]; e != nil && d.Instant.After(e.last) {
		e.last, e.checkAt = d.Instant, nextInstant(e.schedule, d.Instant)
		heap.Fix(&c.queue, e.index)
	}
}

// RetrySoon makes d due again shortly. It is used when the outcome of firing d is unknown.
func (c *Calendar) RetrySoon(d Due, now time.Time) {
	if e := c.entries[d.ID]; e != nil {
		e.checkAt = now.Add(minRetryDelay)
		heap.Fix(&c.queue, e.index)
	}
}

// Remove removes a schedule.
func (c *Calendar) Remove(id [16]byte) {
	if e := c.entries[id]; e != nil {
		heap.Remove(&c.queue, e.index)
		delete(c.entries, id)
	}
}

// entryHeap is a heap.Interface with the earliest on top.
type entryHeap []*entry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return h[i].checkAt.Before(h[j].checkAt) }
func (h entryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *entryHeap) Push(x any) { // heap gives back what it was given
	e := x.(*entry)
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
