package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// joinNames formats a non-empty list as "a, b and c", and abbreviates long lists.
func joinNames(names []string) string {
	const maxNames = 3
	lastIndex := len(names) - 1
	switch {
	case lastIndex == 0:
		return names[0]
	case lastIndex > maxNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names[:lastIndex], ", ") + " and " + names[lastIndex]
}

// formatDuration formats a duration in one unit, as in "53s", "5m" or "12d".
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.0fd", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0fh", d.Hours())
	case d >= 90*time.Second:
		return fmt.Sprintf("%.0fm", d.Minutes())
	case d >= time.Second:
		return fmt.Sprintf("%.0fs", d.Seconds())
	}
	return "less than 1s"
}

// formatDetail returns a sentence made of prefix and detail, which is a message from another component such
// as the orchestrator. It truncates a long detail, and returns "" if detail is empty.
func formatDetail(prefix, detail string) string {
	const maxBytes = 400
	switch {
	case detail == "":
		return ""
	case len(detail) > maxBytes:
		return prefix + truncate.ValidPrefix(detail, maxBytes) + " …"
	case strings.HasSuffix(detail, "?"):
		return prefix + detail
	}
	return prefix + strings.TrimRight(detail, ". \n") + "."
}
