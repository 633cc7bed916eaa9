package main

import (
	"math"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"unicode"
)

// The patterns are valid in both Go and ECMAScript, which JSON Schema uses.
const (
	cronPattern    = `\$\{|@\w+|(\S+\s+){4}\S+`
	numberPattern  = `[0-9.]+`
	integerPattern = `\+?[0-9]+`
	portPattern    = `[1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]`
	timePattern    = `([01]?[0-9]|2[0-3]):[0-5]?[0-9]`
)

var (
	booleanPattern  = anyCase("true|false|yes|no|on|off|t|f|y|n|1|0")
	durationPattern = `[0-9.]+|[0-9]+:[0-9]+:[0-9.]+|([0-9.]+ *(` +
		anyCase("d|h|m|s|ms|us|ns|(day|hour|hr|min|minute|sec|second|msec|millisecond)s?") + `))+`
	daysPattern = `((` + anyCase("mon|tue|wed|thu|fri|sat|sun") + `)[A-Za-z]*[-,; ]*)+`
)

// valueRule is what the schema requires of the values of one entry.Type.
type valueRule struct {
	types    string // the JSON types besides string and null
	pattern  string // of a whole string
	itemType string // the entry.Type of an array's items
	isPort   bool
}

var valueRules = map[string]valueRule{
	"boolean":                {types: "boolean integer", pattern: booleanPattern},
	"integer":                {types: "integer", pattern: integerPattern},
	"number":                 {types: "number", pattern: numberPattern},
	"duration":               {types: "number", pattern: durationPattern},
	"size":                   {types: "number", pattern: numberPattern + ` *([kKmMgGtT][iI]?)?[bB]?`},
	"port":                   {types: "integer", pattern: portPattern, isPort: true},
	"boolean or port":        {types: "boolean integer", pattern: booleanPattern + "|" + portPattern, isPort: true},
	"`none`, `auto` or port": {types: "integer", pattern: anyCase("none|auto|") + portPattern, isPort: true},
	"URL":                    {pattern: `https?://.+`},
	"`HH:mm`":                {pattern: timePattern},
	"cron expression":        {pattern: `.*(` + cronPattern + `).*`},
	"days of the week":       {types: "array", pattern: daysPattern},
	"object":                 {types: "object"},
	"array":                  {types: "array"},
	"array of `HH:mm`":       {types: "array", itemType: "`HH:mm`"},
	"array of durations":     {types: "array", itemType: "duration"},
	"array of statuses":      {types: "array", itemType: "integer"},
	"JSON":                   {types: "object", pattern: `\{[\s\S]*\}|null`},
	"JSON array":             {types: "array object", pattern: `[\s\S]*(\]|` + cronPattern + `)[\s\S]*`},

	"`cookie`, `client` or `header:NAME`": {pattern: anyCase("cookie|client|header:.+")},
}

// constrain limits s to the values of e. A type without a rule, such as a path, stays open to any single value.
func (s *jsonSchema) constrain(e entry) {
	rule, hasRule := valueRules[e.Type]
	if len(e.Values) > 0 {
		rule = s.applyEnum(e.Values)
	} else if !hasRule {
		return
	}
	s.Type = strings.Fields("string null " + rule.types)
	if rule.pattern != "" {
		s.Pattern = `\$\{|^\s*(` + rule.pattern + `)?\s*$`
		s.PatternErrorMessage = "Expected: " + e.typeText() + "."
	}
	switch {
	case rule.itemType != "":
		s.Type = []string{"array", "null"}
		s.Items = valueSchema(entry{Type: rule.itemType})
	case rule.isPort:
		s.Minimum = new(1)
		s.Maximum = new(math.MaxUint16)
	case e.Type == "boolean":
		s.Minimum = new(0)
		s.Maximum = new(1)
	case rule.types == "number" || rule.types == "integer":
		s.Minimum = new(0)
	}
}

// applyEnum returns the rule for an enumeration, which is a pattern because the parsers ignore case. If the values are
// numbers, it adds them to s.
func (s *jsonSchema) applyEnum(values []string) valueRule {
	var patterns []string
	var numbers []any
	for _, value := range values {
		patterns = append(patterns, anyCase(strings.Replace(regexp.QuoteMeta(value), "SIG", "(SIG)?", 1)))
		if n, err := strconv.Atoi(value); err == nil {
			numbers = append(numbers, n)
		}
	}
	rule := valueRule{pattern: strings.Join(patterns, "|")}
	if numbers != nil {
		rule.types = "integer"
		s.AnyOf = []*jsonSchema{{Enum: numbers}, {Type: []string{"string", "null"}}}
	}
	return rule
}

// setRange sets the limits of an integer by asking its parser, so that they cannot disagree. The range must include 1.
func (s *jsonSchema) setRange(isValid func(value string) bool) {
	if !isValid("0") {
		s.Minimum = new(1)
	}
	largest := sort.Search(math.MaxInt32, func(n int) bool { return !isValid(strconv.Itoa(n + 1)) })
	if largest < math.MaxInt32 {
		s.Maximum = &largest
	}
}

// anyCase makes a pattern without character classes ignore case, for which JSON Schema has no flag.
func anyCase(pattern string) string {
	var b strings.Builder
	for _, r := range pattern {
		if unicode.IsLetter(r) {
			b.WriteString(string([]rune{'[', unicode.ToUpper(r), unicode.ToLower(r), ']'}))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
