package jobs

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/cron"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Calendar knows which schedules are due at a time, and when the next one is. It knows no clock. The zero value is empty.
type Calendar struct {
	entries map[[16]byte]*entry
	queue   dueQueue
}

type entry struct {
	id       [16]byte
	job      string
	due      cron.Schedule
	deadline time.Duration // how late an instant may run; 0: however late
	last     time.Time     // only later instants count
	at       time.Time     // when to look at it
	index    int           // in the queue
}

// Due is an instant at which a schedule was due.
type Due struct {
	ID      [16]byte // of the schedule
	Job     string
	Instant time.Time
}

// Len is how many schedules there are.
func (c *Calendar) Len() int { return len(c.queue) }

// Next is when to ask for what is due; zero: there is no schedule.
func (c *Calendar) Next() time.Time {
	if len(c.queue) == 0 {
		return time.Time{}
	}
	return c.queue[0].at
}

// Add a schedule of which only instants after last count. One that is known stays as it is, unless last is
// earlier: the queue sends a schedule again after setting its clock back.
func (c *Calendar) Add(id [16]byte, name string, schedule job.Schedule, last time.Time) error {
	due, err := schedule.Check()
	if err != nil {
		return fmt.Errorf("read a schedule of job %s: %w", name, err)
	}
	if known := c.entries[id]; known != nil {
		if last.Before(known.last) {
			known.last, known.at = last, next(due, last)
			heap.Fix(&c.queue, known.index)
		}
		return nil
	}
	if c.entries == nil {
		c.entries = map[[16]byte]*entry{}
	}
	one := &entry{id: id, job: name, due: due, last: last, at: next(due, last)}
	if schedule.StartingDeadlineSeconds != nil {
		one.deadline = time.Duration(*schedule.StartingDeadlineSeconds) * time.Second
	}
	c.entries[id] = one
	heap.Push(&c.queue, one)
	return nil
}

// next is the first instant after t. The rarest schedules (29 February on a Monday) have none within years and are looked at again.
func next(due cron.Schedule, t time.Time) time.Time {
	if at := due.Next(t); !at.IsZero() {
		return at
	}
	return t.AddDate(1, 0, 0)
}

// Take the schedules that are due, at most so many. Of the instants that a schedule has missed, only the latest is due; missed are those
// that are past their deadline. What is taken is due again soon, unless Fired or Gone says otherwise.
func (c *Calendar) Take(now time.Time, most int) (due, missed []Due) {
	for len(due) < most && len(c.queue) > 0 && !c.queue[0].at.After(now) {
		one := c.queue[0]
		instant := one.due.Latest(one.last, now)
		found := Due{ID: one.id, Job: one.job, Instant: instant}
		switch {
		case instant.IsZero():
			one.at = next(one.due, now)
		case one.deadline > 0 && now.Sub(instant) > one.deadline:
			missed = append(missed, found)
			one.last, one.at = instant, next(one.due, now)
		default:
			due = append(due, found)
			// What cannot run now (the run before has not ended, a limit is reached) is tried again: soon, and ever more seldom.
			one.at = now.Add(min(max(now.Sub(instant)/10, leastPause), mostPause))
		}
		heap.Fix(&c.queue, 0)
	}
	return due, missed
}

const (
	leastPause = time.Second
	mostPause  = time.Minute
)

// Fired says that an instant has its run: the schedule is due at the next one.
func (c *Calendar) Fired(d Due) {
	if one := c.entries[d.ID]; one != nil && d.Instant.After(one.last) {
		one.last, one.at = d.Instant, next(one.due, d.Instant)
		heap.Fix(&c.queue, one.index)
	}
}

// Unheard says that nobody knows what has become of an instant: it is due again soon.
func (c *Calendar) Unheard(d Due, now time.Time) {
	if one := c.entries[d.ID]; one != nil {
		one.at = now.Add(leastPause)
		heap.Fix(&c.queue, one.index)
	}
}

// Gone forgets a schedule.
func (c *Calendar) Gone(id [16]byte) {
	if one := c.entries[id]; one != nil {
		heap.Remove(&c.queue, one.index)
		delete(c.entries, id)
	}
}

// dueQueue is a heap.Interface with the earliest on top.
type dueQueue []*entry

func (q dueQueue) Len() int           { return len(q) }
func (q dueQueue) Less(i, j int) bool { return q[i].at.Before(q[j].at) }
func (q dueQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}
func (q *dueQueue) Push(x any) { //nolint:forcetypeassert // heap gives back what it was given
	one := x.(*entry)
	one.index = len(*q)
	*q = append(*q, one)
}
func (q *dueQueue) Pop() any {
	old := *q
	one := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return one
}
