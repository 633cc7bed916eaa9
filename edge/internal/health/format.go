package health

import (
	"fmt"
	"strings"
	"time"
)

// joinNames formats a non-empty list as "a, b and c", and abbreviates long lists.
func joinNames(names []string) string {
	const maxNames = 3
	last := len(names) - 1
	switch {
	case last == 0:
		return names[0]
	case last > maxNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// formatDuration formats a duration in whole minutes or seconds.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 90*time.Second:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d >= time.Second:
		return fmt.Sprintf("%.0f s", d.Seconds())
	}
	return "less than a second"
}

// quoteDetail returns a sentence made of prefix and a message from another program, which it truncates if
// necessary. It returns "" if detail is empty.
func quoteDetail(prefix, detail string) string {
	const maxBytes = 400
	switch {
	case detail == "":
		return ""
	case len(detail) > maxBytes:
		return prefix + strings.ToValidUTF8(detail[:maxBytes], "") + " …"
	}
	return prefix + strings.TrimRight(detail, ". \n") + "."
}
