// Package settings loads a program's configuration from environment variables into a struct. It also accepts
// the variable names of SlimFaas for .NET, formats the effective configuration for the log, and renders the
// reference documentation.
//
// Each setting is a field with an `env:"NAME"` tag and the following tags, of which only doc is required:
//
//	envDefault:"30s"     the value if the variable is missing or empty
//	doc:"…"              the meaning, including the unit and what zero means
//	alias:"A__B,C:D"     .NET names; case is ignored, `__` equals `:`, and NAME takes precedence
//	within:"1,100"       minimum and maximum; a value given by an alias is clamped, with a warning
//	shared:"true"        the name has no program prefix, like LOG_LEVEL
//	secret:"true"        the value is never shown
//
// A field without an env tag is a nested struct of related settings, with an optional envPrefix tag.
package settings

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/caarlos0/env/v11"
)

// Validator is implemented by a configuration struct whose fields depend on one another. Validate is called
// only if all of the struct's own fields were parsed successfully.
type Validator interface {
	Validate() error
}

// Recorder is implemented by a configuration struct that needs to know whether a setting was set explicitly
// or has its default value.
type Recorder interface {
	// RecordGiven is called for each of the struct's own fields that the environment sets, also by an
	// alias. name is as in the field's env tag.
	RecordGiven(name string)
}

// Load fills cfg, a pointer to a struct, from environ, which has the format of os.Environ. prefix, such as
// "EDGE_", is prepended to every name that is not shared. Load returns all errors joined. The caller should
// log each warning; the warnings are complete even if there is an error.
func Load(prefix string, cfg any, environ []string) (warnings []string, err error) {
	root := reflect.ValueOf(cfg)
	if root.Kind() != reflect.Pointer || root.IsNil() || root.Elem().Kind() != reflect.Struct {
		return nil, fmt.Errorf("loading settings: %T is not a pointer to a struct", cfg)
	}
	groups, err := collectGroups(prefix, root.Elem())
	if err != nil {
		return nil, fmt.Errorf("loading settings: %w", err)
	}
	vars := newEnvironment(environ)

	errs := vars.refuseDotnetPorts(groups)
	usedAliases := map[string]bool{}
	for _, g := range groups {
		allParsed := true
		for _, f := range g.fields {
			ownVariable, sourceName, lookupWarnings := vars.lookup(f)
			warnings = append(warnings, lookupWarnings...)
			for _, name := range f.aliases {
				usedAliases[canonicalName(name)] = true
			}
			if recorder, ok := g.value.Addr().Interface().(Recorder); ok && len(ownVariable) > 0 {
				recorder.RecordGiven(f.tagName)
			}
			if err := f.parseAndSet(ownVariable, sourceName); err != nil {
				allParsed = false
				errs = append(errs, err)
			}
		}
		if allParsed {
			errs = append(errs, callValidator(g.value))
		}
	}
	warnings = append(warnings, vars.warningsForUnusedVariables(prefix, groups, usedAliases)...)
	slices.Sort(warnings)
	return slices.Compact(warnings), errors.Join(errs...)
}

// callValidator calls the Validate method of the struct v, if it has one.
func callValidator(v reflect.Value) error {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() {
		return nil
	}
	if validator, ok := v.Interface().(Validator); ok {
		return validator.Validate()
	}
	return nil
}

// field is one setting in a configuration struct.
type field struct {
	value       reflect.Value
	structField reflect.StructField
	name        string // the environment variable, including the prefix
	tagName     string // the name in the env tag, without the prefix
	// aliases are the names of the setting in SlimFaas for .NET, from the alias tag.
	aliases          []string
	isSecret         bool
	declarationIndex int // position in declaration order, across all structs
}

// settingGroup is one struct and the settings directly in it.
type settingGroup struct {
	value  reflect.Value
	fields []field
}

// collectGroups returns v and its nested structs, inner ones first, so that an outer Validate sees validated
// parts.
func collectGroups(prefix string, v reflect.Value) ([]settingGroup, error) {
	fieldByVariable := map[string]string{}
	var fieldCount int
	groups, err := walkStruct(prefix, prefix, v, &fieldCount)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		for _, f := range g.fields {
			if other, duplicate := fieldByVariable[f.name]; duplicate {
				return nil, fmt.Errorf("%s is read by two fields, %s and %s", f.name, other, f.structField.Name)
			}
			fieldByVariable[f.name] = f.structField.Name
		}
	}
	return groups, nil
}

// walkStruct returns the groups of v and its nested structs, inner ones first. prefix is programPrefix
// followed by the envPrefix tags of the enclosing structs. fieldCount counts the settings found so far.
func walkStruct(programPrefix, prefix string, v reflect.Value, fieldCount *int) ([]settingGroup, error) {
	var groups []settingGroup
	current := settingGroup{value: v}
	for i := range v.NumField() {
		sf := v.Type().Field(i)
		if !sf.IsExported() {
			continue
		}
		name, _, _ := strings.Cut(sf.Tag.Get("env"), ",")
		switch {
		case name == "-":
		case name != "":
			f := field{
				value:            v.Field(i),
				structField:      sf,
				tagName:          name,
				name:             prefix + name,
				isSecret:         sf.Tag.Get("secret") == "true",
				declarationIndex: *fieldCount,
			}
			*fieldCount++
			if sf.Tag.Get("shared") == "true" {
				f.name = strings.TrimPrefix(prefix, programPrefix) + name
			}
			for alias := range strings.SplitSeq(sf.Tag.Get("alias"), ",") {
				alias = strings.TrimSpace(alias)
				if alias != "" {
					f.aliases = append(f.aliases, alias)
				}
			}
			current.fields = append(current.fields, f)
		case sf.Type.Kind() == reflect.Struct:
			inner, err := walkStruct(programPrefix, prefix+sf.Tag.Get("envPrefix"), v.Field(i), fieldCount)
			if err != nil {
				return nil, err
			}
			groups = append(groups, inner...)
		default:
			return nil, fmt.Errorf("field %s of %s has no env tag (env:\"-\" leaves it out)", sf.Name, v.Type())
		}
	}
	return append(groups, current), nil
}

// fieldsInOrder returns all settings in declaration order.
func fieldsInOrder(groups []settingGroup) []field {
	var fields []field
	for _, g := range groups {
		fields = append(fields, g.fields...)
	}
	slices.SortFunc(fields, func(a, b field) int { return a.declarationIndex - b.declarationIndex })
	return fields
}

// parseAndSet sets the field from ownVariable, which holds the field's variable, or is empty if that is not
// set. sourceName is the variable to name in errors. The field is passed to caarlos0/env in a struct of its
// own, so that an error can be attributed to its variable.
func (f field) parseAndSet(ownVariable map[string]string, sourceName string) error {
	singleFieldStruct := reflect.New(reflect.StructOf([]reflect.StructField{
		{Name: f.structField.Name, Type: f.structField.Type, Tag: f.structField.Tag},
	}))
	singleFieldStruct.Elem().Field(0).Set(f.value)
	err := env.ParseWithOptions(singleFieldStruct.Interface(), env.Options{
		Environment: ownVariable,
		Prefix:      strings.TrimSuffix(f.name, f.tagName),
		FuncMap:     f.parsers(),
	})
	value, isSet := ownVariable[f.name]
	if minValue, maxValue, hasBounds := f.bounds(); err == nil && hasBounds {
		if n := singleFieldStruct.Elem().Field(0).Int(); n < minValue || n > maxValue {
			return fmt.Errorf("reading %s=%q: expected a number from %d to %d", sourceName, value, minValue, maxValue)
		}
	}
	if err == nil {
		f.value.Set(singleFieldStruct.Elem().Field(0))
		return nil
	}
	var parseErr env.ParseError
	switch {
	case !errors.As(err, &parseErr):
		return fmt.Errorf("reading %s: %w", f.name, err)
	case f.isSecret:
		return fmt.Errorf("reading %s: expected %s (the value is secret)", sourceName, displayTypeName(f.structField.Type))
	case !isSet || value == "":
		return fmt.Errorf("reading %s: its default %q is not a valid %s: %w",
			f.name, f.structField.Tag.Get("envDefault"), displayTypeName(f.structField.Type), parseErr.Err)
	default:
		return fmt.Errorf("reading %s=%q: expected %s: %w", sourceName, value, displayTypeName(f.structField.Type),
			parseErr.Err)
	}
}

// environment holds a program's environment variables, indexed by exact and by canonical name.
type environment struct {
	valueByName      map[string]string
	namesByCanonical map[string][]string // canonical name → names as given, sorted
}

func newEnvironment(environ []string) environment {
	e := environment{valueByName: map[string]string{}, namesByCanonical: map[string][]string{}}
	for _, line := range environ {
		if name, value, ok := strings.Cut(line, "="); ok && name != "" {
			e.valueByName[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.valueByName)) {
		e.namesByCanonical[canonicalName(name)] = append(e.namesByCanonical[canonicalName(name)], name)
	}
	return e
}

// canonicalName normalizes a .NET configuration key, so that A__B, a__b and A:B are equal.
func canonicalName(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "__", ":"))
}

// lookup returns a map that holds only the field's variable, or is empty if that is not set, and the name
// that the value came from. The field's own name takes precedence, followed by its aliases in order.
func (e environment) lookup(f field) (ownVariable map[string]string, sourceName string, warnings []string) {
	value := normalizeValue(f.structField.Type, e.valueByName[f.name])
	sourceName = f.name
	for _, alias := range f.aliases {
		aliasValue, name := e.lookupAlias(alias, f.structField.Type)
		if clamped := f.clampToBounds(aliasValue); clamped != aliasValue {
			if value == "" {
				warnings = append(warnings,
					fmt.Sprintf("%s=%s is out of the range of %s; %s is used", name, aliasValue, f.name, clamped))
			}
			aliasValue = clamped
		}
		switch {
		case aliasValue == "":
		case value == "":
			value = aliasValue
			sourceName = name
		case aliasValue != value && f.isSecret:
			warnings = append(warnings,
				fmt.Sprintf("%s and %s are both set and differ; %s is used", sourceName, name, sourceName))
		case aliasValue != value:
			warnings = append(warnings,
				fmt.Sprintf("%s=%q and %s=%q are both set and differ; %s is used", sourceName, value, name, aliasValue, sourceName))
		}
	}
	if value == "" {
		return map[string]string{}, sourceName, warnings
	}
	return map[string]string{f.name: value}, sourceName, warnings
}
