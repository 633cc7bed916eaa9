package job

import (
	"regexp"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// timeField matches a JSON field that counts seconds and has a string as its value. It cannot match
// inside a JSON string, where quotes are escaped.
var timeField = regexp.MustCompile(
	`(?i)([{,]\s*"(?:TtlSecondsAfterFinished|ActiveDeadlineSeconds|StartingDeadlineSeconds)"\s*:\s*)"([^"\\]*)"`)

// timesToSeconds replaces times such as "10m" in the JSON of a job's configuration with numbers of
// seconds. Other values are left for the decoder to report.
func timesToSeconds(text string) string {
	return timeField.ReplaceAllStringFunc(text, func(field string) string {
		parts := timeField.FindStringSubmatch(field)
		seconds, ok := typed.WholeUnits(parts[2], time.Second)
		if !ok {
			return field
		}
		return parts[1] + strconv.Itoa(seconds)
	})
}
