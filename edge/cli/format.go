package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// formatLabeledCounts formats alternating labels and numbers as "2 ready, 1 starting", omitting zeros.
func formatLabeledCounts(pairs ...any) string {
	var parts []string
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != 0 {
			parts = append(parts, fmt.Sprint(pairs[i+1], " ", pairs[i]))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

// formatDuration rounds d to its largest one or two units, as in "3d", "1h30m" or "5m".
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Hour:
		return userinput.FormatDuration(d.Round(time.Minute))
	case d >= time.Second:
		return userinput.FormatDuration(d.Round(time.Second))
	default:
		return d.Round(time.Millisecond).String()
	}
}

func valueOrZero[T any](optional *T) (value T) {
	if optional != nil {
		return *optional
	}
	return value
}

// timeOrZero parses an optional time in RFC 3339 format.
func timeOrZero(text *string) time.Time {
	parsed, _ := time.Parse(time.RFC3339, valueOrZero(text))
	return parsed
}
