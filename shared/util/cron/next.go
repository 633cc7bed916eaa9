package cron

import "time"

// Next returns the first time after t at which the schedule fires, in UTC, or the zero time if there is none
// within five years.
func (s Schedule) Next(t time.Time) time.Time {
	if s.zone == nil {
		return time.Time{}
	}
	if s.hasWildcardHour {
		return s.nextWithWildcardHour(t)
	}
	for wall := wallClock(t.In(s.zone)); ; {
		wall = s.spec.Next(wall)
		if wall.IsZero() {
			return time.Time{}
		}
		// When the clocks go back, a local time occurs twice and the schedule fires only the first time. If
		// that was before t, the search continues.
		if next := firstInstantAt(wall, s.zone); next.After(t) {
			return next
		}
	}
}

// nextWithWildcardHour implements Next for a schedule whose hour field starts with `*`. Such a schedule also
// fires in the hour that is repeated when the clocks go back. The search proceeds from one change of the UTC
// offset to the next, because the offset is constant in between.
func (s Schedule) nextWithWildcardHour(t time.Time) time.Time {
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
		// The UTC offset changes before that time. The schedule may match the new local time at the very
		// instant of the change.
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
		searchStart := now.Add(-lookback)
		if searchStart.Before(after) {
			searchStart = after
		}
		var latest time.Time
		for next := s.Next(searchStart); !next.IsZero() && !next.After(now); next = s.Next(next) {
			latest = next
		}
		if !latest.IsZero() || searchStart.Equal(after) {
			return latest
		}
	}
	return time.Time{}
}

// wallClock returns the date and time of day that a clock shows at local, labeled as UTC. The cron library is
// given such values so that it never sees a daylight saving transition.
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
		instant := wall.Add(-time.Duration(offset) * time.Second)
		_, transition := cursor.ZoneBounds()
		if transition.IsZero() || instant.Before(transition) {
			return instant
		}
		cursor = transition.In(zone)
		if !wallClock(cursor).Before(wall) {
			return transition.UTC()
		}
	}
}
