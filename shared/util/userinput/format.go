package userinput

import (
	"strings"
	"time"
)

// FormatDuration formats d as a person would type it: like [time.Duration.String], but without trailing units
// that are zero, as in "53s", "5m" or "1h30m". It does not round.
func FormatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
