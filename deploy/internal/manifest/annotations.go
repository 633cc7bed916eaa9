package manifest

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// annotationMap is the shape of `annotations:`. Those that hold JSON may be written as YAML.
var annotationMap = &shape{
	kind:       mapping,
	valueShape: stringValue,
	jsonKeys: []string{
		function.AnnotationAdmission, function.AnnotationConfiguration, function.AnnotationHealth,
		function.AnnotationIdleCheck, function.AnnotationScale,
		function.AnnotationSchedule, job.AnnotationSchedules,
	},
}

// readAnnotations returns the annotations in the form that every platform understands. It replaces the YAML trees and
// cron lines in n with their JSON.
func (b *manifestBuilder) readAnnotations(n *node, keyPath string) map[string]string {
	for _, key := range annotationMap.jsonKeys {
		written := n.get(key)
		if written == nil {
			continue
		}
		var value any
		switch {
		case key == job.AnnotationSchedules && !written.isJSONText():
			value = schedulesOf(written)
		case written.kind != scalar:
			value = written.jsonValue()
		default:
			continue
		}
		text, _ := json.Marshal(value) // jsonValue returns only what can be encoded
		*written = node{file: written.file, line: written.line, text: string(text), isSecret: written.hasSecret()}
	}
	return b.readStringMap(n, keyPath)
}

// isJSONText reports whether n is a string that is meant as JSON, even if it is malformed.
func (n *node) isJSONText() bool {
	return n.kind == scalar && (strings.ContainsAny(n.text, "[{") || json.Valid([]byte(n.text)))
}

// schedulesOf returns the items of SlimFaas/Schedules for cron lines, one schedule, or a list of either.
func schedulesOf(n *node) (schedules []any) {
	switch n.kind {
	case scalar:
		for line := range strings.Lines(n.text) {
			if line = strings.TrimSpace(line); line != "" {
				schedules = append(schedules, map[string]string{"Schedule": line})
			}
		}
	case list:
		for _, item := range n.items {
			schedules = append(schedules, schedulesOf(item)...)
		}
	default:
		schedules = append(schedules, n.jsonValue())
	}
	return schedules
}

// jsonValue converts n for encoding/json. A scalar is a string unless it is unquoted and reads as a boolean or a JSON
// number, so 08:00 and 007 stay as they are written.
func (n *node) jsonValue() any {
	switch n.kind {
	case null:
		return nil
	case list:
		items := []any{}
		for _, item := range n.items {
			items = append(items, item.jsonValue())
		}
		return items
	case mapping:
		fields := map[string]any{}
		for _, f := range n.fields {
			fields[f.key] = f.value.jsonValue()
		}
		return fields
	}
	var value any
	literal := json.RawMessage(strings.ToLower(n.text))
	if n.isPlain && json.Unmarshal(literal, &value) == nil {
		switch value.(type) {
		case bool, float64:
			return literal
		}
	}
	return n.text
}

// hasSecret reports whether any value in the tree came from a variable.
func (n *node) hasSecret() bool {
	return n.isSecret || slices.ContainsFunc(n.items, (*node).hasSecret) ||
		slices.ContainsFunc(n.fields, func(f field) bool { return f.value.hasSecret() })
}
