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

// Recorder is implemented by a configuration struct that has to tell a setting that was given from
// one that has its default.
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

	var errs []error
	used := map[string]bool{}
	for _, g := range groups {
		complete := true
		for _, f := range g.fields {
			values, from, notes := vars.lookup(f)
			warnings = append(warnings, notes...)
			for _, name := range f.aliases {
				used[canonicalName(name)] = true
			}
			if recorder, ok := g.value.Addr().Interface().(Recorder); ok && len(values) > 0 {
				recorder.RecordGiven(f.tagName)
			}
			if err := f.parse(values, from); err != nil {
				complete = false
				errs = append(errs, err)
			}
		}
		if complete {
			errs = append(errs, validate(g.value))
		}
	}
	warnings = append(warnings, vars.unusedWarnings(prefix, groups, used)...)
	slices.Sort(warnings)
	return slices.Compact(warnings), errors.Join(errs...)
}

func validate(v reflect.Value) error {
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
	aliases     []string
	secret      bool
	order       int // position in declaration order, across all structs
}

// group is one struct and the settings directly in it.
type group struct {
	value  reflect.Value
	fields []field
}

// collectGroups returns v and its nested structs, inner ones first, so that an outer Validate sees validated
// parts.
func collectGroups(prefix string, v reflect.Value) ([]group, error) {
	seen := map[string]string{}
	var count int
	groups, err := walkStruct(prefix, prefix, v, &count)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		for _, f := range g.fields {
			if other, duplicate := seen[f.name]; duplicate {
				return nil, fmt.Errorf("%s is read by two fields, %s and %s", f.name, other, f.structField.Name)
			}
			seen[f.name] = f.structField.Name
		}
	}
	return groups, nil
}

func walkStruct(programPrefix, prefix string, v reflect.Value, count *int) ([]group, error) {
	var groups []group
	current := group{value: v}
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
				value: v.Field(i), structField: sf, tagName: name, name: prefix + name, secret: sf.Tag.Get("secret") == "true",
				order: *count,
			}
			*count++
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
			inner, err := walkStruct(programPrefix, prefix+sf.Tag.Get("envPrefix"), v.Field(i), count)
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
func fieldsInOrder(groups []group) []field {
	var fields []field
	for _, g := range groups {
		fields = append(fields, g.fields...)
	}
	slices.SortFunc(fields, func(a, b field) int { return a.order - b.order })
	return fields
}

// parse sets the field from values. from is the variable to name in errors. The field is passed to
// caarlos0/env in a struct of its own, so that an error can be attributed to its variable.
func (f field) parse(values map[string]string, from string) error {
	holder := reflect.New(reflect.StructOf([]reflect.StructField{
		{Name: f.structField.Name, Type: f.structField.Type, Tag: f.structField.Tag},
	}))
	holder.Elem().Field(0).Set(f.value)
	err := env.ParseWithOptions(holder.Interface(), env.Options{
		Environment: values,
		Prefix:      strings.TrimSuffix(f.name, f.tagName),
		FuncMap:     f.parsers(),
	})
	value, given := values[f.name]
	if minValue, maxValue, bounded := f.bounds(); err == nil && bounded {
		if n := holder.Elem().Field(0).Int(); n < minValue || n > maxValue {
			return fmt.Errorf("reading %s=%q: expected a number from %d to %d", from, value, minValue, maxValue)
		}
	}
	if err == nil {
		f.value.Set(holder.Elem().Field(0))
		return nil
	}
	var parseErr env.ParseError
	switch {
	case !errors.As(err, &parseErr):
		return fmt.Errorf("reading %s: %w", f.name, err)
	case f.secret:
		return fmt.Errorf("reading %s: expected %s (the value is secret)", from, typeName(f.structField.Type))
	case !given || value == "":
		return fmt.Errorf("reading %s: its default %q is no %s: %w",
			f.name, f.structField.Tag.Get("envDefault"), typeName(f.structField.Type), parseErr.Err)
	default:
		return fmt.Errorf("reading %s=%q: expected %s: %w", from, value, typeName(f.structField.Type), parseErr.Err)
	}
}

// environment holds a program's environment variables, indexed by exact and by canonical name.
type environment struct {
	exact       map[string]string
	byCanonical map[string][]string // canonical name → names as given, sorted
}

func newEnvironment(environ []string) environment {
	e := environment{exact: map[string]string{}, byCanonical: map[string][]string{}}
	for _, line := range environ {
		if name, value, ok := strings.Cut(line, "="); ok && name != "" {
			e.exact[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.exact)) {
		e.byCanonical[canonicalName(name)] = append(e.byCanonical[canonicalName(name)], name)
	}
	return e
}

// canonicalName normalizes a .NET configuration key, so that A__B, a__b and A:B are equal.
func canonicalName(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "__", ":"))
}

// lookup returns an environment that has only the field's variable, and the name that the value came from.
// The field's own name takes precedence, followed by its aliases in order.
func (e environment) lookup(f field) (values map[string]string, from string, warnings []string) {
	value := normalizeValue(f.structField.Type, e.exact[f.name])
	from = f.name
	for _, alias := range f.aliases {
		given, name := e.lookupAlias(alias, f.structField.Type)
		if clamped := f.clamp(given); clamped != given {
			if value == "" {
				warnings = append(warnings,
					fmt.Sprintf("%s=%s is out of the range of %s; %s is used", name, given, f.name, clamped))
			}
			given = clamped
		}
		switch {
		case given == "":
		case value == "":
			value, from = given, name
		case given != value && f.secret:
			warnings = append(warnings, fmt.Sprintf("%s and %s are both set and differ; %s is used", from, name, from))
		case given != value:
			warnings = append(warnings,
				fmt.Sprintf("%s=%q and %s=%q are both set and differ; %s is used", from, value, name, given, from))
		}
	}
	if value == "" {
		return map[string]string{}, from, warnings
	}
	return map[string]string{f.name: value}, from, warnings
}
