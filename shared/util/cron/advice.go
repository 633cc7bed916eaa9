package cron

import (
	"fmt"
	"slices"
	"strings"
)

// Advice returns a warning if expression is valid, but fires on other days than in a Kubernetes CronJob. Otherwise it
// returns "".
//
// Kubernetes takes a day field for `*` if any of its elements is `*` or `*/1`, and then follows the other day field
// alone. For Parse, such a field is a list of all days, and a match of either field is enough.
func Advice(expression string) string {
	const dayOfMonth, dayOfWeek = 2, 4
	if _, err := Parse(expression, ""); err != nil {
		return ""
	}
	fields := strings.Fields(expression)
	if len(fields) != len(fieldSpecs) { // a macro
		return ""
	}
	for field, other := range map[int]int{dayOfMonth: dayOfWeek, dayOfWeek: dayOfMonth} {
		hasStar := slices.ContainsFunc(strings.Split(fields[field], ","), func(element string) bool {
			return element == "*" || element == "*/1"
		})
		if hasStar && fields[field] != "*" && !fieldSpecs[other].matchesAll(fields[other]) {
			return fmt.Sprintf("%q fires every day, because a match of either day field is enough; "+
				"to follow the %s as Kubernetes does, write * instead of %s",
				expression, fieldSpecs[other].name, fields[field])
		}
	}
	return ""
}

// matchesAll reports whether the valid text selects every value of the field.
func (f fieldSpec) matchesAll(text string) bool {
	all, _ := f.parse("*/1")
	selected, _ := f.parse(text)
	return selected&all == all
}
