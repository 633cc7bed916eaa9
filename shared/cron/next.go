package cron

import "time"

// Next returns the first time after t at which the schedule fires, in UTC, or the zero time if there is none
// within five years.
func (s Schedule) Next(t time.Time) time.Time {
	if s.zone == nil {
		return time.Time{}
	}
	if s.hourly {
		return s.nextHourly(t)
	}
	for wall := wallClock(t.In(s.zone)); ; {
		wall = s.spec.Next(wall)
		if wall.IsZero() {
			return time.Time{}
		}
		// In a repeated hour, the first occurrence may be before t. The schedule has then fired already.
		if next := firstInstantAt(wall, s.zone); next.After(t) {
			return next
		}
	}
}

// nextHourly implements Next for a schedule whose hour field starts with `*`, which fires in repeated hours
// too. It searches one zone period at a time, because the UTC offset is constant between two transitions.
func (s Schedule) nextHourly(t time.Time) time.Time {
	for {
		local := t.In(s.zone)
		wall := s.spec.Next(wallClock(local))
		if wall.IsZero() {
			return time.Time{}
		}
		_, offset := local.Zone()
		next := wall.Add(-time.Duration(offset) * time.Second)
		_, transition := local.ZoneBounds()
		if transition.IsZero() || next.Before(transition) {
			return next
		}
		// A zone transition comes first. The schedule may fire at the transition itself, by the new offset.
		local = transition.In(s.zone)
		if s.firesAt(local) {
			return transition.UTC()
		}
		t = transition
	}
}

// firesAt reports whether the schedule matches exactly this local time.
func (s Schedule) firesAt(local time.Time) bool {
	wall := wallClock(local)
	return s.spec.Next(wall.Add(-time.Second)).Equal(wall)
}

// Latest returns the last time in the interval (after, now] at which the schedule fired, or the zero time if
// there is none.
func (s Schedule) Latest(after, now time.Time) time.Time {
	const day = 24 * time.Hour
	for _, lookback := range []time.Duration{time.Hour, day, 32 * day, 366 * day, 5 * 366 * day} {
		from := now.Add(-lookback)
		if from.Before(after) {
			from = after
		}
		var latest time.Time
		for next := s.Next(from); !next.IsZero() && !next.After(now); next = s.Next(next) {
			latest = next
		}
		if !latest.IsZero() || from.Equal(after) {
			return latest
		}
	}
	return time.Time{}
}

// wallClock returns the local date and time of day, written as if they were UTC.
func wallClock(local time.Time) time.Time {
	return time.Date(local.Year(), local.Month(), local.Day(), local.Hour(), local.Minute(), local.Second(),
		local.Nanosecond(), time.UTC)
}

// firstInstantAt returns the first instant whose local time in zone is wall. If a transition skips that time,
// it returns the end of the gap.
func firstInstantAt(wall time.Time, zone *time.Location) time.Time {
	// No zone is further from UTC than 15 hours, and none changes its clocks twice within two days.
	cursor := wall.Add(-24 * time.Hour).In(zone)
	for {
		_, offset := cursor.Zone()
		at := wall.Add(-time.Duration(offset) * time.Second)
		_, transition := cursor.ZoneBounds()
		if transition.IsZero() || at.Before(transition) {
			return at
		}
		cursor = transition.In(zone)
		if !wallClock(cursor).Before(wall) {
			return transition.UTC()
		}
	}
}
