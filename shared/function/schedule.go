package function

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // container images have no zone files, and a host's may be outdated
)

// readSchedule parses the JSON of SlimFaas/Schedule. idleSeconds is the idle timeout of a rule without a Value.
func readSchedule(text string, idleSeconds int, diag *diagnostics) Schedule {
	schedule := Default().Schedule
	if strings.HasPrefix(text, "[") || strings.ContainsAny(text, "*@") {
		diag.addWarning("%s only wakes a function by time of day; %s", AnnotationSchedule, scheduledCallsHint)
	}
	root, ok := parseJSONAnnotation(AnnotationSchedule, text, diag)
	if !ok {
		return schedule
	}
	zone := strings.TrimSpace(root.text("TimeZoneID", ""))
	if zone != "" {
		schedule.TimeZoneID = zone
	}
	if _, err := loadZone(schedule.TimeZoneID); err != nil {
		diag.addProblem(AnnotationSchedule+".TimeZoneID", schedule.TimeZoneID,
			"a time zone of the IANA database, such as Europe/Paris")
		schedule.TimeZoneID = defaultZone
	}
	rules, _ := root.section("Default")
	schedule.Default.Days = readDays(rules)
	wakeUps, _ := rules.list("WakeUp")
	for i, item := range wakeUps {
		fieldName := fmt.Sprintf("WakeUp[%d]", i)
		if timeText, ok := item.(string); !ok {
			rules.reportInvalid(fieldName, item, "a local time HH:mm in quotes")
		} else if minute, ok := parseMinuteOfDay(timeText); !ok {
			rules.reportInvalid(fieldName, item, "a local time from 00:00 to 23:59")
		} else {
			schedule.Default.WakeUp = append(schedule.Default.WakeUp, formatTimeOfDay(minute))
		}
	}
	for _, s := range rules.sections("ScaleDownTimeout") {
		timeText := s.text("Time", "00:00")
		rule := ScaleDownTimeout{
			Value:             *cmp.Or(s.optionalWhole("Value", atLeast(0, "seconds")), &idleSeconds),
			MinIdleReplicas:   readWindowMinimum(s, "MinIdleReplicas", "ReplicasMin"),
			MinActiveReplicas: readWindowMinimum(s, "MinActiveReplicas", "ReplicasAtStart"),
		}
		s.warnUnknownFields()
		minute, ok := parseMinuteOfDay(timeText)
		if !ok {
			s.reportInvalid("Time", timeText, "a local time from 00:00 to 23:59")
			continue
		}
		rule.Time = formatTimeOfDay(minute)
		schedule.Default.ScaleDownTimeout = append(schedule.Default.ScaleDownTimeout, rule)
	}
	if zone == "" && len(schedule.Default.WakeUp)+len(schedule.Default.ScaleDownTimeout) > 0 {
		diag.addAdvice("%s has no TimeZoneID, so its times are those of London (%s), not UTC; set TimeZoneID",
			AnnotationSchedule, defaultZone)
	}
	rules.warnUnknownFields()
	root.warnUnknownFields()
	return schedule.withLocation()
}

// parseMinuteOfDay parses H:mm into minutes since midnight. Whitespace around either number is allowed.
func parseMinuteOfDay(text string) (int, bool) {
	hours, minutes, ok := strings.Cut(text, ":")
	h, errH := strconv.ParseUint(strings.TrimSpace(hours), 10, 8)
	m, errM := strconv.ParseUint(strings.TrimSpace(minutes), 10, 8)
	if !ok || errH != nil || errM != nil || h > 23 || m > 59 {
		return 0, false
	}
	return int(h)*60 + int(m), true
}

func formatTimeOfDay(minute int) string { return fmt.Sprintf("%02d:%02d", minute/60, minute%60) }

// loadZone loads an IANA time zone. It rejects "Local", which differs between machines.
func loadZone(id string) (*time.Location, error) {
	if id == "Local" || id == "" {
		return nil, fmt.Errorf("zone %q is not an IANA time zone", id)
	}
	return time.LoadLocation(id)
}

// withLocation returns s with its time zone loaded, so that later queries need not load it again.
func (s Schedule) withLocation() Schedule {
	s.zone = nil
	if len(s.Default.WakeUp) > 0 || len(s.Default.ScaleDownTimeout) > 0 {
		s.zone, _ = loadZone(s.TimeZoneID)
	}
	return s
}

// location returns the schedule's time zone, or UTC if it is unknown, which Parse would have rejected.
func (s Schedule) location() *time.Location {
	if s.zone != nil && s.zone.String() == s.TimeZoneID {
		return s.zone
	}
	if zone, err := loadZone(s.TimeZoneID); err == nil {
		return zone
	}
	return time.UTC
}

// LastWake returns the latest time at or before now at which the function's schedule wakes it, or false if
// the schedule has no wake-up times.
func (s Specification) LastWake(now time.Time) (time.Time, bool) {
	rules := s.Schedule.Default.WakeUp
	if len(rules) == 0 {
		return time.Time{}, false
	}
	var latestAt time.Time
	zone := s.Schedule.location()
	for _, rule := range rules {
		for _, at := range s.Schedule.Default.nearbyOccurrences(now, rule, zone) {
			if !at.After(now) && at.After(latestAt) {
				latestAt = at
			}
		}
	}
	return latestAt, !latestAt.IsZero()
}

// IdleTimeout returns how long the function may be idle at this time of day before it scales down to
// ReplicasMin.
func (s Specification) IdleTimeout(now time.Time) time.Duration {
	if rule := s.Schedule.ruleAt(now); rule != nil {
		return time.Duration(rule.Value) * time.Second
	}
	return time.Duration(s.TimeoutSecondBeforeSetReplicasMin) * time.Second
}

// ruleAt returns the ScaleDownTimeout that applies at this time, or nil. A single one applies from its time until
// midnight. If there are several, each applies until the next one, even across midnight. No rule lasts into a day that
// Days leaves out.
func (s Schedule) ruleAt(now time.Time) (current *ScaleDownTimeout) {
	rules := s.Default
	if len(rules.ScaleDownTimeout) == 0 {
		return nil
	}
	zone := s.location()
	today := now.In(zone).Weekday()
	if !rules.appliesOn(today) {
		return nil
	}
	yesterday := (today + daysPerWeek - 1) % daysPerWeek
	carriesOver := len(rules.ScaleDownTimeout) > 1 && rules.appliesOn(yesterday)
	var latestAt time.Time
	for i, rule := range rules.ScaleDownTimeout {
		for _, at := range rules.nearbyOccurrences(now, rule.Time, zone) {
			if at.Before(now) && at.After(latestAt) && (carriesOver || sameDay(at, now, zone)) {
				latestAt = at
				current = &rules.ScaleDownTimeout[i]
			}
		}
	}
	return current
}

// NextScheduleChange returns the first instant after now at which the result of LastWake, IdleTimeout or At may
// change, or false if there is none.
func (s Specification) NextScheduleChange(now time.Time) (time.Time, bool) {
	var next time.Time
	zone := s.Schedule.location()
	rules := s.Schedule.Default
	updateNext := func(instants []time.Time, delay time.Duration) {
		for _, at := range instants {
			at = at.Add(delay)
			if at.After(now) && (next.IsZero() || at.Before(next)) {
				next = at
			}
		}
	}
	for _, rule := range rules.WakeUp {
		updateNext(rules.nearbyOccurrences(now, rule, zone), 0)
	}
	timeouts := rules.ScaleDownTimeout
	for _, rule := range timeouts {
		updateNext(rules.nearbyOccurrences(now, rule.Time, zone), 1) // a rule applies 1 ns after its time
	}
	endsAtMidnight := len(timeouts) == 1 || (len(timeouts) > 1 && len(rules.Days) > 0)
	if endsAtMidnight {
		updateNext(ScheduleRules{}.nearbyOccurrences(now, "00:00", zone), 0)
	}
	return next, !next.IsZero()
}

func sameDay(a, b time.Time, zone *time.Location) bool {
	ya, ma, da := a.In(zone).Date()
	yb, mb, db := b.In(zone).Date()
	return ya == yb && ma == mb && da == db
}

// nearbyOccurrences returns the instants at which timeOfDay ("HH:mm") occurs in zone, from two local days
// before now until one day after. It goes two days back because a clock change can move an occurrence to the
// next day. SlimFaas for .NET uses the UTC day instead, which is wrong around midnight in zones far from UTC.
// With Days, it covers a further week in both directions, and leaves out the other days.
func (r ScheduleRules) nearbyOccurrences(now time.Time, timeOfDay string, zone *time.Location) []time.Time {
	minute, ok := parseMinuteOfDay(timeOfDay)
	if !ok {
		return nil
	}
	year, month, day := now.In(zone).Date()
	instants := make([]time.Time, 0, 4)
	extraDays := 0
	if len(r.Days) > 0 {
		extraDays = daysPerWeek
	}
	for offset := -2 - extraDays; offset <= 1+extraDays; offset++ {
		if r.appliesOn(time.Date(year, month, day+offset, 0, 0, 0, 0, time.UTC).Weekday()) {
			instants = append(instants, resolveLocalTime(year, month, day+offset, minute, zone))
		}
	}
	return instants
}

// resolveLocalTime converts a local time to an instant. For an ambiguous time it picks the earlier instant,
// and a skipped time moves forward by the gap. time.Date leaves both choices unspecified.
func resolveLocalTime(year int, month time.Month, day, minute int, zone *time.Location) time.Time {
	wall := time.Date(year, month, day, minute/60, minute%60, 0, 0, time.UTC)
	_, offsetBefore := wall.AddDate(0, 0, -1).In(zone).Zone()
	_, offsetAfter := wall.AddDate(0, 0, 1).In(zone).Zone()
	byOldOffset := wall.Add(-time.Duration(offsetBefore) * time.Second)
	byNewOffset := wall.Add(-time.Duration(offsetAfter) * time.Second)
	if matchesWallClock(byOldOffset, wall, zone) || !matchesWallClock(byNewOffset, wall, zone) {
		return byOldOffset
	}
	return byNewOffset
}

// matchesWallClock reports whether the local time in zone at instant equals wall, which is written as if it
// were UTC.
func matchesWallClock(instant, wall time.Time, zone *time.Location) bool {
	_, offset := instant.In(zone).Zone()
	return instant.Add(time.Duration(offset) * time.Second).Equal(wall)
}
