package cli

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/callview"
)

// describeSchedules returns each scheduled call with its next time and its last result.
func (result *explanation) describeSchedules() (lines []string) {
	for _, s := range result.Schedules {
		line := fmt.Sprintf("%s %s (%s)", s.Method, s.Path, s.Schedule)
		if s.NextAt != "" {
			line += ", next at " + formatDueTime(s.NextAt) + " " + s.TimeZone
		}
		lines = append(lines, line)
		if s.Problem != "" {
			lines = append(lines, s.Problem)
		}
		if s.Last != nil {
			lines = append(lines, describeScheduledCall(s.Last))
		} else if s.Problem == "" {
			lines = append(lines, "last: none yet")
		}
	}
	return lines
}

func describeScheduledCall(call *callview.ScheduledCall) string {
	outcome := call.State
	if call.LastError != "" {
		outcome += " (" + call.LastError + ")"
	} else if call.LastStatus != 0 {
		outcome += fmt.Sprintf(" (status %d)", call.LastStatus)
	}
	return fmt.Sprintf("last: %s, due at %s, call %s", outcome, formatDueTime(call.DueAt), call.ID)
}

// formatDueTime shortens an RFC 3339 time, and keeps it in the schedule's zone.
func formatDueTime(text string) string {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return text
	}
	return at.Format("2006-01-02 15:04")
}
