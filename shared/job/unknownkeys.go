package job

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// annotationKeys are the annotations of a job. otherKeys are read by other code and cause no warning.
var (
	annotationKeys = []string{
		AnnotationJob, AnnotationImagesWhitelist, AnnotationVisibility, AnnotationNumberParallelJob, AnnotationDependsOn,
		AnnotationSchedules,
		AnnotationCallbackFunction, AnnotationActiveDeadline,
	}
	otherKeys = []string{
		"SlimFaas/Namespace", "SlimFaas/template", "SlimFaas/TtlSecondsAfterFinished", "SlimFaas/StopTimeoutSeconds",
	}
)

// Warnings returns a warning for each unknown `SlimFaas/*` annotation, with the closest valid name if there
// is one.
func Warnings(annotations map[string]string) []string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if !strings.HasPrefix(strings.ToLower(key), "slimfaas/") || slices.Contains(annotationKeys, key) ||
			slices.Contains(otherKeys, key) {
			continue
		}
		all = append(all, unknownKeyWarning(key, "annotation of a job", annotationKeys))
	}
	return all
}

func unknownKeyWarning(name, what string, known []string) string {
	text := fmt.Sprintf("%s is no %s and is ignored", printable.Escape(truncate(name)), what)
	if near := typed.Nearest(name, known); near != "" {
		text += "; did you mean " + near + "?"
	}
	return text
}

// checkMisspelledFields returns an error if the JSON object in body has an unknown field whose name resembles
// a field of the struct into. Other unknown fields are left to the request's handler.
func checkMisspelledFields(body []byte, into any) error {
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) != nil {
		return nil // the decoder reports this with a better message
	}
	known := fieldNames(reflect.TypeOf(into))
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, name) }) {
			continue
		}
		if near := typed.Nearest(name, known); near != "" {
			return fmt.Errorf("%s: there is no such member; did you mean %s?", printable.Escape(truncate(name)), near)
		}
	}
	return nil
}

func fieldNames(t reflect.Type) []string {
	var names []string
	for _, field := range reflect.VisibleFields(t) {
		if !field.Anonymous {
			names = append(names, field.Name)
		}
	}
	return names
}
