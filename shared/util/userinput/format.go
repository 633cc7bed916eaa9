package userinput

import (
	"fmt"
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

// FormatCount returns n followed by noun, in the plural unless n is 1, as in "1 job" or "2 processes".
func FormatCount[N ~int | ~uint64](n N, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "s"):
		return fmt.Sprintf("%d %ses", n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
