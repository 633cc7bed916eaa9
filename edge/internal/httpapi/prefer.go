package httpapi

import (
	"strconv"
	"strings"
	"time"
)

// maxPreferredWait caps Prefer: wait. No request waits longer than this anyway.
const maxPreferredWait = 24 * time.Hour

// Preferences are the parts of a Prefer header (RFC 7240) that an edge honours. Unknown preferences
// are ignored, as the RFC asks.
type Preferences struct {
	// Representation is true for return=representation.
	Representation bool
	// Async is true for respond-async.
	Async bool
	// Wait is the value of wait=N, and HasWait is true if it was given.
	Wait    time.Duration
	HasWait bool
}

// ParsePreferences parses the values of a Prefer header. If a preference appears twice, the first takes
// precedence.
func ParsePreferences(lines []string) Preferences {
	var p Preferences
	sawReturn := false
	for _, line := range lines {
		for preference := range strings.SplitSeq(line, ",") {
			preference, _, _ = strings.Cut(preference, ";") // parameters
			name, value, _ := strings.Cut(preference, "=")
			value = strings.Trim(strings.TrimSpace(value), `"`)
			switch strings.ToLower(strings.TrimSpace(name)) {
			case "return":
				p.Representation = p.Representation || !sawReturn && strings.EqualFold(value, "representation")
				sawReturn = true
			case "respond-async":
				p.Async = true
			case "wait":
				if seconds, err := strconv.ParseUint(value, 10, 31); err == nil && !p.HasWait {
					p.Wait, p.HasWait = min(time.Duration(seconds)*time.Second, maxPreferredWait), true
				}
			}
		}
	}
	return p
}
