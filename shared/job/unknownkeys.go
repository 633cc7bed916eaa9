package job

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// annotationKeys are the annotations of a job. keysReadElsewhere are read by other packages and cause no
// warning.
var (
	annotationKeys = []string{
		AnnotationJob, AnnotationImagesWhitelist, AnnotationVisibility, AnnotationNumberParallelJob, AnnotationDependsOn,
		AnnotationSchedules,
		AnnotationCallbackFunction, AnnotationActiveDeadline, AnnotationBackoffLimit,
	}
	keysReadElsewhere = []string{
		"SlimFaas/Namespace", "SlimFaas/template", "SlimFaas/TtlSecondsAfterFinished", "SlimFaas/StopTimeoutSeconds",
	}
)

// Warnings returns a warning for each unknown `SlimFaas/*` annotation, with the closest valid name if there
// is one.
func Warnings(annotations map[string]string) []string {
	var warnings []string
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if !function.IsSlimFaasKey(key) || slices.Contains(annotationKeys, key) ||
			slices.Contains(keysReadElsewhere, key) {
			continue
		}
		warnings = append(warnings, unknownKeyWarning(key, "job annotation", annotationKeys))
	}
	return warnings
}

// unknownKeyWarning returns a warning that name is ignored, and suggests the closest of the known names.
// keyDescription says what name was expected to be, as in "annotation of a job".
func unknownKeyWarning(name, keyDescription string, known []string) string {
	text := fmt.Sprintf("%s is not a known %s and is ignored", printable.Escape(abbreviate(name)), keyDescription)
	if suggestion := userinput.ClosestMatch(name, known); suggestion != "" {
		text += "; did you mean " + suggestion + "?"
	}
	return text
}

// checkMisspelledFields returns an error if the JSON object in body has an unknown field whose name resembles
// a field of prototype, which must be a struct value. Other unknown fields are not an error here.
func checkMisspelledFields(body []byte, prototype any) error {
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) != nil {
		return nil // the decoder reports this with a better message
	}
	known := structFieldNames(reflect.TypeOf(prototype))
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, name) }) {
			continue
		}
		if suggestion := userinput.ClosestMatch(name, known); suggestion != "" {
			return fmt.Errorf("%s: unknown field; did you mean %s?", printable.Escape(abbreviate(name)), suggestion)
		}
	}
	return nil
}

// checkScheduleFields returns an error if a schedule's JSON has an unknown field at any depth. It accepts the read-only
// fields of a listed schedule, so that one can be posted back.
func checkScheduleFields(body []byte) error {
	var listed struct {
		Schedule
		ID      json.RawMessage `json:"Id"`
		Problem json.RawMessage `json:"Problem"`
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(&listed)
	if err == nil {
		return nil
	}
	name, isUnknown := strings.CutPrefix(err.Error(), "json: unknown field ")
	if !isUnknown {
		return err
	}
	return fmt.Errorf("%s: unknown field; a schedule has %s", printable.Escape(abbreviate(strings.Trim(name, `"`))),
		strings.Join(structFieldNames(reflect.TypeFor[Schedule]()), ", "))
}

func structFieldNames(t reflect.Type) []string {
	var names []string
	for _, field := range reflect.VisibleFields(t) {
		if !field.Anonymous {
			names = append(names, field.Name)
		}
	}
	return names
}
