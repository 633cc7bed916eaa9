package function

import (
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const daysPerWeek = 7

// readDays reads the field Days of a schedule: days and ranges such as Mon-Fri, in a comma-separated string or an
// array. It returns nil, which means every day, if the field is absent or invalid.
func readDays(rules section) []string {
	value, _ := rules.get("Days")
	var items []string
	switch value := value.(type) {
	case nil:
		return nil
	case string:
		items = userinput.SplitList(value, nil)
	case []any:
		for _, item := range value {
			text, _ := item.(string) // "" is rejected below
			items = append(items, text)
		}
	}
	days := expandDayRanges(items)
	if days == nil {
		rules.reportInvalid("Days", value, "days of the week, such as Mon-Fri or Mon,Wed,Sat-Sun")
	}
	return days
}

// expandDayRanges returns the short names of the days in items, or nil if an item is invalid. A range may wrap
// around the end of the week, as Fri-Mon does.
func expandDayRanges(items []string) (days []string) {
	for _, item := range items {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, firstOK := parseWeekday(from)
		last, lastOK := parseWeekday(to)
		if !firstOK || !lastOK {
			return nil
		}
		if last < first {
			last += daysPerWeek
		}
		for day := first; day <= last; day++ {
			if name := shortDayName(day % daysPerWeek); !slices.Contains(days, name) {
				days = append(days, name)
			}
		}
	}
	return days
}

func parseWeekday(text string) (time.Weekday, bool) {
	for day := range time.Weekday(daysPerWeek) {
		if userinput.EnumIndex(text, shortDayName(day), day.String()) >= 0 {
			return day, true
		}
	}
	return 0, false
}

func shortDayName(day time.Weekday) string { return day.String()[:3] }

// appliesOn reports whether the rules are in effect on a day of the week.
func (r ScheduleRules) appliesOn(day time.Weekday) bool {
	return len(r.Days) == 0 || slices.Contains(r.Days, shortDayName(day))
}
