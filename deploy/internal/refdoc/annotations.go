package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

//go:embed annotations.yaml
var annotationsYAML string

// checkAnnotations compares the descriptions with the code.
func checkAnnotations(p page, code *inventory) error {
	described := slices.Collect(maps.Keys(p.Undocumented))
	var errs []error
	for _, s := range p.Sections {
		parse := parseFunctionAnnotation
		if s.ForJobs {
			parse = parseJobAnnotation
		}
		for _, e := range s.Entries {
			described = append(described, e.Name)
			errs = append(errs, e.checkComplete())
			if s.ForOtherObjects {
				continue
			}
			errs = append(errs, checkValues(e, parse))
			if !s.ForJobs && e.Name != function.AnnotationSchedules { // findFields handles only objects
				errs = append(errs, checkFields(e, code))
			}
		}
	}
	return errors.Join(append(errs, checkSameNames(code.annotations, described, "annotations.yaml"))...)
}

// annotationParser returns the configuration that results from one annotation, or from none if value is empty.
type annotationParser func(name, value string) (any, error)

func parseFunctionAnnotation(name, value string) (any, error) {
	// Some annotations cause a warning without the one that they build on.
	annotations := map[string]string{function.AnnotationHost: "shop.example.com", function.AnnotationAsyncPaths: "/hooks"}
	if name == function.AnnotationExclusiveMinStay || name == function.AnnotationExclusiveMaxWait {
		annotations[function.AnnotationExclusiveGroup] = "gpu0"
	}
	if name == function.AnnotationStreamMaxAge || name == function.AnnotationStreamMaxLength {
		annotations[function.AnnotationSubscribeStream] = "orders"
	}
	if value != "" {
		annotations[name] = value
	}
	// The other fields are invalid without a path.
	if name == function.AnnotationIdleCheck && value != "" && !strings.Contains(value, `"path"`) {
		annotations[name] = strings.Replace(`{"path": "/status", `+value[1:], ", }", "}", 1)
	}
	spec, problems := function.Parse("shop", annotations)
	if warnings := function.Warnings("shop", annotations); len(problems)+len(warnings) > 0 {
		return nil, fmt.Errorf("%s: %s is invalid: %v %v", name, value, []function.Problem(problems), warnings)
	}
	for _, retries := range []*function.RetryConfiguration{
		&spec.Configuration.DefaultAsync, &spec.Configuration.DefaultPublish,
	} {
		// These only record that a value was written.
		retries.OwnTimeouts = false
		retries.OwnStatuses = false
	}
	spec.SyncTimeoutIsGiven = false                                  // so does this
	return []any{string(function.Encode(spec)), spec.IdleCheck}, nil // the encoding leaves out the idle check
}

func parseJobAnnotation(name, value string) (any, error) {
	annotations := map[string]string{}
	if value != "" {
		annotations[name] = value
	}
	config, errs := job.Configuration{Image: "busybox"}.WithAnnotations(annotations)
	if warnings := job.Warnings(annotations); len(errs)+len(warnings) > 0 {
		return nil, fmt.Errorf("%s: %s is invalid: %v %v", name, value, errs, warnings)
	}
	return config, nil
}

// checkValues checks that the parser accepts an annotation's example and enumerated values, and agrees with its
// default.
func checkValues(e entry, parse annotationParser) error {
	if e.Example == "" {
		return fmt.Errorf("%s needs an example", e.Name)
	}
	var errs []error
	for _, value := range append([]string{e.Example}, e.Values...) {
		_, err := parse(e.Name, value)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, checkEquivalent(parse, e.Name, e.Default, ""))...)
}

func checkEquivalent(parse annotationParser, name, withDefault, without string) error {
	got, err := parse(name, withDefault)
	want, wantErr := parse(name, without)
	if err == nil && !reflect.DeepEqual(got, want) {
		err = fmt.Errorf("%s: %s is not the default", name, withDefault)
	}
	return errors.Join(err, wantErr)
}

// checkFields checks that the fields of a JSON annotation are described, with the defaults that the parser has.
func checkFields(e entry, code *inventory) error {
	var inCode, described []string
	for _, path := range findFields(e.Name, code.fieldCandidates) {
		inCode = append(inCode, e.Name+" "+path)
	}
	var errs []error
	for _, field := range e.Fields {
		errs = append(errs, field.checkComplete())
		for _, path := range expandAlternatives(field.Name) {
			described = append(described, e.Name+" "+path)
			// An item of an array is not valid without its other fields, so its defaults are not compared.
			if field.Default != "" && !strings.Contains(path, "[]") {
				errs = append(errs, checkEquivalent(parseFunctionAnnotation, e.Name,
					nestJSON(path, field.Default), nestJSON(path, "")))
			}
		}
	}
	return errors.Join(append(errs, checkSameNames(inCode, described, "annotations.yaml"))...)
}

// expandAlternatives expands a name such as "a.{b,c}.d" to "a.b.d" and "a.c.d".
func expandAlternatives(name string) []string {
	before, rest, ok := strings.Cut(name, "{")
	if !ok {
		return []string{name}
	}
	alternatives, after, _ := strings.Cut(rest, "}")
	var names []string
	for alternative := range strings.SplitSeq(alternatives, ",") {
		names = append(names, before+alternative+after)
	}
	return names
}

// nestJSON returns a JSON object that has value at a dotted path. If value is empty, it leaves the last field out.
func nestJSON(path, value string) string {
	name, rest, isNested := strings.Cut(path, ".")
	switch {
	case isNested:
		value = nestJSON(rest, value)
	case value == "":
		return "{}"
	case !json.Valid([]byte(value)):
		value = strconv.Quote(value)
	}
	return fmt.Sprintf("{%q: %s}", name, value)
}

// writeAnnotationOverview writes a table that links to the annotations of each section.
func writeAnnotationOverview(b *strings.Builder, p page) {
	b.WriteString("\n## Overview\n\nThis table omits the prefix `SlimFaas/`. An annotation works on all platforms " +
		"unless its entry says otherwise. SlimFaas for .NET also has those marked with ¹. " +
		"[Value formats](#value-formats) shows how to write durations, sizes and lists.\n")
	writeTableHeader(b, "Topic", "Annotations")
	earlierUses := map[string]int{} // functions and jobs share some names, whose later anchors get a number
	for _, s := range p.Sections {
		var links []string
		for _, e := range s.Entries {
			anchor := strings.NewReplacer("/", "", ".", "").Replace(strings.ToLower(e.Name))
			if n := earlierUses[e.Name]; n > 0 {
				anchor += "-" + strconv.Itoa(n)
			}
			earlierUses[e.Name]++
			link := fmt.Sprintf("[`%s`](#%s)", strings.TrimPrefix(e.Name, "SlimFaas/"), anchor)
			if e.DotNet {
				link += "¹"
			}
			links = append(links, link)
		}
		if links != nil {
			writeRow(b, s.Title, strings.Join(links, ", "))
		}
	}
}

func renderAnnotations(p page) string {
	var b strings.Builder
	b.WriteString(generatedNotice + p.Intro)
	writeAnnotationOverview(&b, p)
	for _, s := range p.Sections {
		writeSectionHeader(&b, s)
		for _, e := range s.Entries {
			example := strconv.Quote(e.Example)
			if strings.Contains(e.Example, `"`) {
				example = "'" + e.Example + "'"
			}
			fmt.Fprintf(&b, "\n### %s\n\n%s\n\n", e.Name, strings.TrimSpace(e.Description))
			fmt.Fprintf(&b, "```yaml\n%s: %s\n```\n\n", e.Name, example)
			fmt.Fprintf(&b, "Type: %s. Default: %s.", e.typeText(), e.defaultText())
			if e.Platforms != "" {
				fmt.Fprintf(&b, " Platforms: %s.", e.Platforms)
			}
			b.WriteString("\n")
			if len(e.Fields) > 0 {
				writeEntryTable(&b, "Field", e.Fields)
			}
		}
	}
	return b.String()
}
