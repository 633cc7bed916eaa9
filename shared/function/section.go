package function

import (
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxItems is the maximum length of any list in an annotation.
const maxItems = 1000

// section reads the fields of one JSON object by the rules of SlimFaas for .NET. Names are case-sensitive, so
// encoding/json, which ignores case, only builds the generic tree. The last of duplicate names wins. Those
// and unknown names cause a warning. A null object, array or string counts as absent. A number may be quoted,
// and a duration may be a string with a unit.
//
// The accessors report an invalid value as a problem and return the default.
type section struct {
	path   string // the annotation and field path, for messages
	fields map[string]any
	// knownFields holds the names that an accessor has asked for. Any other field causes a warning.
	knownFields map[string]bool
	diag        *diagnostics
}

// parseJSONAnnotation parses the value of a JSON annotation. It returns false if the value is null, or if it is not
// a JSON object, which is reported as a problem.
func parseJSONAnnotation(key, text string, diag *diagnostics) (section, bool) {
	s := section{path: key, knownFields: map[string]bool{}, diag: diag}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var tree any
	err := decoder.Decode(&tree)
	if err == nil {
		_, err = decoder.Token()
		if err == nil {
			err = fmt.Errorf("unexpected data after the JSON value at byte %d", decoder.InputOffset())
		} else if errors.Is(err, io.EOF) {
			err = nil
		}
	}
	if err != nil {
		diag.addProblem(key, text, "JSON without comments and trailing commas (%s)", describeJSONError(err))
		return s, false
	}
	if tree == nil {
		return s, false
	}
	fields, ok := tree.(map[string]any)
	if !ok {
		diag.addProblem(key, text, "a JSON object")
		return s, false
	}
	s.fields = fields
	warnRepeatedField(key, text, diag)
	return s, true
}

// warnRepeatedField warns about the first name that an object in the valid JSON text has twice.
func warnRepeatedField(key, text string, diag *diagnostics) {
	_, err := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowInvalidUTF8(true)).ReadValue()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		field := strings.Join(slices.Collect(syntax.JSONPointer.Tokens()), ".")
		diag.addWarning("%s.%s is repeated, and only the last one applies; merge them", key, abbreviate(field))
	}
}

func describeJSONError(err error) string {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Sprintf("%v, byte %d", err, syntax.Offset)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return "unexpected end of input"
	}
	return err.Error()
}

// get returns a field's raw value and marks the field as known.
func (s section) get(name string) (any, bool) {
	s.knownFields[name] = true
	value, ok := s.fields[name]
	return value, ok
}

// warnUnknownFields warns about each field that no accessor has read.
func (s section) warnUnknownFields() {
	known := slices.Sorted(maps.Keys(s.knownFields))
	for _, name := range slices.Sorted(maps.Keys(s.fields)) {
		if s.knownFields[name] {
			continue
		}
		if suggestion := userinput.ClosestMatch(name, known); suggestion != "" {
			s.diag.addWarning("unknown field %s.%s is ignored; did you mean %s?", s.path, abbreviate(name), suggestion)
		} else {
			s.diag.addWarning("unknown field %s.%s is ignored", s.path, abbreviate(name))
		}
	}
}

// warnIgnoredFields warns about each of the named fields that is set. reason says why it has no effect.
func (s section) warnIgnoredFields(reason string, names ...string) {
	for _, name := range names {
		if value, _ := s.get(name); value != nil {
			s.diag.addWarning("%s.%s is ignored: %s", s.path, name, reason)
		}
	}
}

// reportInvalid records a problem with the named field. expectedFormat and args describe a valid value, in
// the manner of fmt.Sprintf.
func (s section) reportInvalid(name string, value any, expectedFormat string, args ...any) {
	text, err := json.Marshal(value)
	if err != nil {
		text = fmt.Append(nil, value)
	}
	s.diag.addProblem(s.path+"."+name, string(text), expectedFormat, args...)
}

// section returns the object in the named field, or an empty section and false if it is absent or null.
func (s section) section(name string) (section, bool) {
	child := section{path: s.path + "." + name, knownFields: map[string]bool{}, diag: s.diag}
	value, ok := s.get(name)
	if !ok || value == nil {
		return child, false
	}
	child.fields, ok = value.(map[string]any)
	if !ok {
		s.reportInvalid(name, value, "a JSON object")
		return child, false
	}
	return child, true
}

// list returns the array in the named field, or nil and false if it is absent or null.
func (s section) list(name string) ([]any, bool) {
	value, ok := s.get(name)
	if !ok || value == nil {
		return nil, false
	}
	items, ok := value.([]any)
	if !ok {
		s.reportInvalid(name, value, "a JSON array")
		return nil, false
	}
	if len(items) > maxItems {
		s.diag.addProblem(s.path+"."+name, fmt.Sprintf("%d items", len(items)), "at most %d items", maxItems)
		items = items[:maxItems]
	}
	return items, true
}

// sections returns the objects of the array in the named field.
func (s section) sections(name string) []section {
	items, _ := s.list(name)
	var objects []section
	for i, item := range items {
		elementName := fmt.Sprintf("%s[%d]", name, i)
		fields, ok := item.(map[string]any)
		if !ok {
			s.reportInvalid(elementName, item, "a JSON object")
			continue
		}
		objects = append(objects, section{
			path:        s.path + "." + elementName,
			fields:      fields,
			knownFields: map[string]bool{},
			diag:        s.diag,
		})
	}
	return objects
}

// bounds is the inclusive range of an integer, and its unit.
type bounds struct {
	min, max int
	// unit is a plural noun for messages, such as "seconds", or empty for a plain count. See also timeUnits.
	unit string
}

func (b bounds) String() string {
	description := "a whole number"
	if b.unit != "" {
		description += " of " + b.unit
	}
	if b.max == math.MaxInt32 {
		description += fmt.Sprintf(", at least %d", b.min)
	} else {
		description += fmt.Sprintf(" from %d to %d", b.min, b.max)
	}
	if timeUnits[b.unit] != 0 {
		description += `, or a duration such as "90s" or "5m"`
	}
	return description
}

// timeUnits lists the values of bounds.unit for which a duration such as "5m" may be written instead of a
// number.
var timeUnits = map[string]time.Duration{"seconds": time.Second, "milliseconds": time.Millisecond}

// parse parses an integer, or a duration if b has a time unit, and reports whether it is valid and within b.
func (b bounds) parse(text string) (int, bool) {
	if unit := timeUnits[b.unit]; unit != 0 {
		n, ok := userinput.ParseDurationInUnits(text, unit)
		return n, ok && b.contains(n)
	}
	n, err := strconv.ParseInt(text, 10, 32)
	return int(n), err == nil && b.contains(int(n))
}

func (b bounds) contains(n int) bool { return n >= b.min && n <= b.max }

func atLeast(minimum int, unit string) bounds { return bounds{minimum, math.MaxInt32, unit} }

// numberText returns the text of a decoded JSON number or string, and "" for any other value.
func numberText(value any) string {
	if number, ok := value.(json.Number); ok {
		return number.String()
	}
	text, _ := value.(string)
	return strings.TrimSpace(text)
}

// parseIntValue converts a decoded JSON value to an integer, and reports whether it is valid and within b.
// The value must be a number or, if b has a time unit, a duration string.
func parseIntValue(value any, b bounds) (int, bool) { return b.parse(numberText(value)) }

// parseFloatValue converts a decoded JSON value to a finite number.
func parseFloatValue(value any) (float64, bool) {
	f, err := strconv.ParseFloat(numberText(value), 64)
	return f, err == nil && !math.IsNaN(f) && !math.IsInf(f, 0)
}

// whole returns the whole number (integer) in the named field, or defaultValue if it is absent.
func (s section) whole(name string, defaultValue int, b bounds) int {
	value, ok := s.get(name)
	if !ok {
		return defaultValue
	}
	n, ok := parseIntValue(value, b)
	if !ok {
		s.reportInvalid(name, value, "%v", b)
		return defaultValue
	}
	return n
}

// optionalWhole returns the integer in the named field, or nil if it is absent or null.
func (s section) optionalWhole(name string, b bounds) *int {
	value, ok := s.get(name)
	if !ok || value == nil {
		return nil
	}
	n, ok := parseIntValue(value, b)
	if !ok {
		s.reportInvalid(name, value, "%v, or null", b)
		return nil
	}
	return &n
}

// wholes returns the array of integers in the named field, or defaultValue if it is absent, null or has an
// invalid element.
func (s section) wholes(name string, defaultValue []int, b bounds) []int {
	items, ok := s.list(name)
	if !ok {
		return defaultValue
	}
	numbers, valid := make([]int, 0, len(items)), true
	for i, item := range items {
		n, ok := parseIntValue(item, b)
		if !ok {
			s.reportInvalid(fmt.Sprintf("%s[%d]", name, i), item, "%v", b)
			valid = false
		}
		numbers = append(numbers, n)
	}
	if !valid {
		return defaultValue
	}
	return numbers
}

// boolean returns the bool in the named field, or defaultValue if it is absent or invalid.
func (s section) boolean(name string, defaultValue bool) bool {
	value, ok := s.get(name)
	if !ok {
		return defaultValue
	}
	b, ok := value.(bool)
	if !ok {
		s.reportInvalid(name, value, "true or false, without quotes")
		return defaultValue
	}
	return b
}

// decimal returns the number in the named field, or 0 if it is absent or invalid.
func (s section) decimal(name string) float64 {
	value, ok := s.get(name)
	if !ok {
		return 0
	}
	if f, ok := parseFloatValue(value); ok {
		return f
	}
	s.reportInvalid(name, value, "a number")
	return 0
}

// positive returns the positive number in the named field, or 0 if it is absent, null or invalid. If unit is a time
// unit as in bounds, the field may also hold a duration such as "500ms", which is converted to that unit.
func (s section) positive(name, unit string) float64 {
	input, ok := s.get(name)
	if !ok || input == nil {
		return 0
	}
	if f, ok := parseFloatValue(input); ok && f > 0 {
		return f
	}
	if d, ok := userinput.Duration(numberText(input), 0); ok && d > 0 && timeUnits[unit] != 0 {
		return d.Seconds() / timeUnits[unit].Seconds()
	}
	s.reportInvalid(name, input, "a number above 0")
	return 0
}

// text returns the string in the named field, or defaultValue if it is absent, null or invalid.
func (s section) text(name, defaultValue string) string {
	value, ok := s.get(name)
	if !ok || value == nil {
		return defaultValue
	}
	text, ok := value.(string)
	if !ok {
		s.reportInvalid(name, value, "a string")
		return defaultValue
	}
	return text
}

// word returns the enum value in the named field, given by case-insensitive name or by index in words. The
// first of words is the default.
func (s section) word(name string, words ...string) string {
	value, ok := s.get(name)
	if !ok {
		return words[0]
	}
	input := ""
	switch v := value.(type) {
	case string:
		input = v
	case json.Number:
		input = v.String()
	}
	for i, word := range words {
		if strings.EqualFold(strings.TrimSpace(input), word) || input == strconv.Itoa(i) {
			return word
		}
	}
	s.reportInvalid(name, value, "%s", strings.Join(words, " or "))
	return words[0]
}
