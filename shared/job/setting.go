package job

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// SettingName is the environment variable that defines jobs in SlimFaas for .NET. Its problems are reported as those
// of a job with this name, which no job can have.
const SettingName = "SlimFaas__JobsConfiguration"

// CheckSetting returns what ParseConfigurations ignores of text: the invalid parts as problems, and the first unknown
// field as a warning.
func CheckSetting(text string) (problems, warnings []string) {
	var document struct {
		Configurations map[string]Configuration `json:"Configurations"`
		Schedules      map[string][]Schedule    `json:"Schedules"`
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	if err := decodeJSON([]byte(durationsToSeconds(text)), &document); err != nil {
		return []string{"all its jobs and schedules are ignored: " + err.Error()}, nil
	}
	_, errs := ParseConfigurations(text)
	for _, err := range errs {
		problems = append(problems, err.Error())
	}
	slices.Sort(problems)
	decoder := json.NewDecoder(strings.NewReader(durationsToSeconds(text)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&document); err != nil {
		name := strings.Trim(strings.TrimPrefix(err.Error(), "json: unknown field "), `"`)
		warnings = append(warnings, "the unknown field "+printable.Escape(abbreviate(name))+" is ignored")
	}
	return problems, warnings
}
