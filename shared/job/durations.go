package job

import (
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// durationFieldPattern matches a JSON field that is measured in seconds but has a string value. It cannot
// match inside a JSON string, where quotes are escaped.
var durationFieldPattern = lazyregexp.MustCompile(
	`(?i)([{,]\s*"(?:TtlSecondsAfterFinished|ActiveDeadlineSeconds|StartingDeadlineSeconds)"\s*:\s*)"([^"\\]*)"`)

// durationsToSeconds replaces durations such as "10m" in the JSON of a job's configuration with numbers of
// seconds. Other strings are left for the JSON decoder to reject.
func durationsToSeconds(text string) string {
	return durationFieldPattern.ReplaceAllStringFunc(text, func(field string) string {
		parts := durationFieldPattern.FindStringSubmatch(field)
		seconds, ok := userinput.ParseDurationInUnits(parts[2], time.Second)
		if !ok {
			return field
		}
		return parts[1] + strconv.Itoa(seconds)
	})
}
