package cron

import "time"

// Next is the first instant after t at which the schedule is due, in UTC. It is zero where none comes within five years.
func (s Schedule) Next(t time.Time) time.Time {
	if s.zone == nil {
		return time.Time{}
	}
	if s.everyHour {
		return s.nextOfEveryHour(t)
	}
	for wall := wallClock(t.In(s.zone)); ; {
		wall = s.wall.Next(wall)
		if wall.IsZero() {
			return time.Time{}
		}
		// In the hour that comes twice the first instant may be before t: it was due then.
		if due := firstAt(wall, s.zone); due.After(t) {
			return due
		}
	}
}

// nextOfEveryHour judges each real minute by the wall clock: between two changes of the clocks, wall clock and time differ by a constant.
func (s Schedule) nextOfEveryHour(t time.Time) time.Time {
	for {
		local := t.In(s.zone)
		wall := s.wall.Next(wallClock(local))
		if wall.IsZero() {
			return time.Time{}
		}
		_, offset := local.Zone()
		due := wall.Add(-time.Duration(offset) * time.Second)
		_, change := local.ZoneBounds()
		if change.IsZero() || due.Before(change) {
			return due
		}
		// The clocks change first. The instant of the change itself may be due: begin just before it, by the new clock.
		local = change.In(s.zone)
		if s.dueAt(local) {
			return change.UTC()
		}
		t = change
	}
}

// dueAt says whether the schedule is due at exactly this minute of the wall clock.
func (s Schedule) dueAt(local time.Time) bool {
	wall := wallClock(local)
	return s.wall.Next(wall.Add(-time.Second)).Equal(wall)
}

// Latest is the last instant at which the schedule was due, after `after` and not later than now. It is zero where there was none.
func (s Schedule) Latest(after, now time.Time) time.Time {
	const day = 24 * time.Hour
	for _, back := range []time.Duration{time.Hour, day, 32 * day, 366 * day, 5 * 366 * day} {
		from := now.Add(-back)
		if from.Before(after) {
			from = after
		}
		var latest time.Time
		for due := s.Next(from); !due.IsZero() && !due.After(now); due = s.Next(due) {
			latest = due
		}
		if !latest.IsZero() || from.Equal(after) {
			return latest
		}
	}
	return time.Time{}
}

// wallClock is what a clock on the wall shows, written as if it were UTC.
func wallClock(local time.Time) time.Time {
	return time.Date(local.Year(), local.Month(), local.Day(), local.Hour(), local.Minute(), local.Second(), local.Nanosecond(), time.UTC)
}

// firstAt is the first instant at which the clocks of the zone show wall or, where they skip it, the end of the gap.
func firstAt(wall time.Time, zone *time.Location) time.Time {
	// No zone is further from UTC than 15 hours, and none changes its clocks twice within two days.
	early := wall.Add(-24 * time.Hour).In(zone)
	for {
		_, offset := early.Zone()
		at := wall.Add(-time.Duration(offset) * time.Second)
		_, change := early.ZoneBounds()
		if change.IsZero() || at.Before(change) {
			return at
		}
		early = change.In(zone)
		if !wallClock(early).Before(wall) {
			return change.UTC()
		}
	}
}
