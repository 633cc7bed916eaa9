package httpapi

import (
	"strconv"
	"strings"
	"time"
)

// maxPreferredWait caps the value of Prefer: wait when it is parsed. The handlers apply their own, lower
// limits.
const maxPreferredWait = 24 * time.Hour

// Preferences are the parts of a Prefer header (RFC 7240) that an edge honours. Unknown preferences
// are ignored, as the RFC asks.
type Preferences struct {
	// ReturnRepresentation is true for return=representation.
	ReturnRepresentation bool
	// RespondAsync is true for respond-async.
	RespondAsync bool
	// Wait is the value of wait=N, and HasWait is true if it was given.
	Wait    time.Duration
	HasWait bool
}

// ParsePreferences parses the values of a Prefer header. If a preference appears twice, the first takes
// precedence.
func ParsePreferences(headerValues []string) Preferences {
	var p Preferences
	sawReturn := false
	for _, line := range headerValues {
		for preference := range strings.SplitSeq(line, ",") {
			preference, _, _ = strings.Cut(preference, ";") // drop the preference's parameters
			name, value, _ := strings.Cut(preference, "=")
			value = strings.Trim(strings.TrimSpace(value), `"`)
			switch strings.ToLower(strings.TrimSpace(name)) {
			case "return":
				p.ReturnRepresentation = p.ReturnRepresentation || (!sawReturn && strings.EqualFold(value, "representation"))
				sawReturn = true
			case "respond-async":
				p.RespondAsync = true
			case "wait":
				if seconds, err := strconv.ParseUint(value, 10, 31); err == nil && !p.HasWait {
					p.Wait, p.HasWait = min(time.Duration(seconds)*time.Second, maxPreferredWait), true
				}
			}
		}
	}
	return p
}
