package settings

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// lookupAlias returns the value of alias, which is a setting's name in SlimFaas for .NET (this product's
// predecessor), and the spelling under which it was set. The value is converted from .NET's notation, in
// which lists are written as A__0, A__1 and so on, and durations as hh:mm:ss or as a number whose unit is in
// the name.
func (e environment) lookupAlias(alias string, settingType reflect.Type) (value, name string) {
	canonicalAlias := canonicalName(alias)
	if names := e.namesByCanonical[canonicalAlias]; len(names) > 0 {
		name = names[0]
		if slices.Contains(names, alias) {
			name = alias
		}
		value = e.valueByName[name]
	}
	if settingType.Kind() == reflect.Slice {
		var items []string
		for i := 0; ; i++ {
			names := e.namesByCanonical[canonicalAlias+":"+strconv.Itoa(i)]
			if len(names) == 0 {
				break
			}
			name = alias
			items = append(items, e.valueByName[names[0]])
		}
		if len(items) > 0 {
			value = strings.Join(items, ",")
		}
		value = normalizeValue(settingType, value)
	}
	if settingType == reflect.TypeFor[time.Duration]() {
		value = convertDuration(alias, value)
	}
	return value, name
}

// convertDuration converts hh:mm:ss, or a number whose unit is the suffix of name, to Go's duration syntax.
// It only trims other values.
func convertDuration(name, value string) string {
	value = strings.TrimSpace(value)
	if _, err := strconv.ParseInt(value, 10, 64); err == nil {
		for suffix, unit := range map[string]string{"milliseconds": "ms", "seconds": "s", "minutes": "m"} {
			lower := strings.ToLower(name)
			if strings.HasSuffix(lower, suffix) && !(unit == "s" && strings.HasSuffix(lower, "milliseconds")) {
				return value + unit
			}
		}
	}
	if parts := strings.Split(value, ":"); len(parts) == 3 {
		return parts[0] + "h" + parts[1] + "m" + parts[2] + "s"
	}
	return value
}

// SharedEnvironmentVariable is the name of a variable that, if not empty, declares that several SlimFaas programs
// share one environment. They then do not warn about unused SlimFaas for .NET settings, because another
// program may read them. The launcher that sets the variable warns about those that no program reads.
const SharedEnvironmentVariable = "SLIMFAAS_TOGETHER"

// warningsForUnusedVariables returns a warning for each variable that seems meant for this program but is not
// read: unknown names with its prefix, and SlimFaas for .NET settings that have no effect here. usedAliases
// holds the canonical names (see canonicalName) of the .NET settings that the program does read.
func (e environment) warningsForUnusedVariables(
	prefix string, groups []settingGroup, usedAliases map[string]bool,
) []string {
	var knownNames []string
	for _, g := range groups {
		for _, f := range g.fields {
			knownNames = append(knownNames, f.name)
		}
	}
	var warnings []string
	for name := range e.valueByName {
		key := canonicalName(name)
		switch {
		case slices.Contains(knownNames, name) || usedAliases[key] || usedAliases[trimListIndex(key)]:
		case prefix != "" && strings.HasPrefix(name, prefix) && !isServiceLink(name):
			warning := fmt.Sprintf("%s is not a setting of this program", name)
			if closestName := userinput.ClosestMatch(name, knownNames); closestName != "" {
				warning += fmt.Sprintf("; did you mean %s?", closestName)
			}
			warnings = append(warnings, warning)
		case e.valueByName[SharedEnvironmentVariable] == "":
			if note, ok := explainUnusedDotnetSetting(key, name); ok {
				warnings = append(warnings, fmt.Sprintf("%s is set, but this program ignores it: %s", name, note))
			}
		}
	}
	return warnings
}

// trimListIndex removes a trailing list index, such as ":0", from a canonical name.
func trimListIndex(key string) string {
	list, index, _ := strings.CutLast(key, ":")
	if _, err := strconv.Atoi(index); err != nil {
		return key
	}
	return list
}

// isServiceLink reports whether name looks like one of the variables, such as EDGE_SERVICE_HOST, that
// Kubernetes sets for each Service. They have the program's prefix if a Service is named like the program.
func isServiceLink(name string) bool {
	return strings.Contains(name, "_SERVICE_HOST") || strings.Contains(name, "_SERVICE_PORT") ||
		strings.HasSuffix(name, "_PORT") || strings.Contains(name, "_TCP") || strings.Contains(name, "_UDP")
}
