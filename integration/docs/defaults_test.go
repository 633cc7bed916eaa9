package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// referencePages are generated from the code, and their generators check that each default is the code's.
var referencePages = []string{"docs/configuration.md", "docs/reference/annotations.md", "docs/reference/manifest.md"}

var (
	// statedDefaultPattern matches the way in which a page gives a default: a figure, at most one word, and the name of
	// the setting, annotation or field in parentheses, as in "64 MiB (`EDGE_MAX_ASYNC_BODY`)".
	statedDefaultPattern = regexp.MustCompile("\\b(\\d[\\d,]*) ?(%|[A-Za-z]*) \\(`([\\w./]+)`\\)")
	// ownNamePattern matches the names that must have a default. Others may belong to Docker, systemd or Kubernetes.
	ownNamePattern = regexp.MustCompile(`^(EDGE_|QUEUE_|SCALER_|SlimFaas/|Default(Sync|Async|Publish)\.|health\.|shutdown\.)`)
	// defaultRowPattern matches a row with the columns name, type and default.
	defaultRowPattern = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|[^|]+\\| `([^`]+)` \\|")
	// defaultSectionPattern matches the section of an annotation, up to the line with its default.
	defaultSectionPattern = regexp.MustCompile("(?ms)^### (SlimFaas/\\w+)$.*?^Type: [^\n]*?Default: (?:`([^`]+)`)?")
	alternativesPattern   = regexp.MustCompile(`\{(.+)\}`)
)

// unitSizes has the size of each unit in seconds or bytes. Any other word after a figure is a thing that it counts.
var unitSizes = map[string]float64{
	"minute": 60,
	"hour":   60 * 60,
	"day":    24 * 60 * 60,
	"KiB":    1 << 10,
	"MiB":    1 << 20,
	"GiB":    1 << 30,
}

// readDefaults returns the defaults in the reference pages by name. Of several entries with one name, such as that of
// a function and that of a job, the first counts.
func readDefaults(r *repository) map[string]string {
	defaults := map[string]string{}
	for _, page := range referencePages {
		matches := append(defaultRowPattern.FindAllStringSubmatch(r.contents[page], -1),
			defaultSectionPattern.FindAllStringSubmatch(r.contents[page], -1)...)
		for _, match := range matches {
			for _, name := range expandAlternatives(match[1]) {
				if _, isKnown := defaults[name]; !isKnown {
					defaults[name] = match[2]
				}
			}
		}
	}
	return defaults
}

// expandAlternatives returns the names for which a name such as Default{Async,Publish}.HttpTimeout stands.
func expandAlternatives(name string) (names []string) {
	match := alternativesPattern.FindStringSubmatch(name)
	if match == nil {
		return []string{name}
	}
	for alternative := range strings.SplitSeq(match[1], ",") {
		names = append(names, strings.Replace(name, match[0], alternative, 1))
	}
	return names
}

// equalsDefault reports whether a figure with its unit is a default, which is a number, a duration or a port.
func equalsDefault(figure, unit, defaultValue string) bool {
	stated, err := strconv.ParseFloat(strings.ReplaceAll(figure, ",", ""), 64)
	if err != nil {
		return false
	}
	if size, isUnit := unitSizes[strings.TrimSuffix(unit, "s")]; isUnit {
		stated *= size
	}
	if days, isDays := strings.CutSuffix(defaultValue, "d"); isDays {
		defaultValue = days + "h"
		stated /= 24
	}
	if duration, err := time.ParseDuration(defaultValue); err == nil {
		return duration.Seconds() == stated
	}
	number, err := strconv.ParseFloat(strings.TrimPrefix(defaultValue, ":"), 64)
	return err == nil && number == stated
}

func TestEqualsDefault(t *testing.T) {
	for _, c := range []struct {
		figure, unit, defaultValue string
		want                       bool
	}{
		{"5", "minutes", "300", true},
		{"7", "days", "168h", true},
		{"7", "days", "7d", true},
		{"64", "MiB", "67108864", true},
		{"1,000", "streams", "1000", true},
		{"5004", "", ":5004", true},
		{"5", "seconds", "5m", false},
		{"7", "hours", "7d", false},
		{"64", "KiB", "67108864", false},
		{"0", "", "", false},
	} {
		if got := equalsDefault(c.figure, c.unit, c.defaultValue); got != c.want {
			t.Errorf("equalsDefault(%q, %q, %q) = %v, want %v", c.figure, c.unit, c.defaultValue, got, c.want)
		}
	}
}

func TestPagesStateTheDefaultsOfTheCode(t *testing.T) {
	r, err := openRepository("../..")
	if err != nil {
		t.Fatal(err)
	}
	defaults := readDefaults(r)
	compared := 0
	for page, text := range r.contents {
		// The changelog speaks of other versions.
		if !strings.HasSuffix(page, ".md") || page == "CHANGELOG.md" {
			continue
		}
		for _, match := range statedDefaultPattern.FindAllStringSubmatch(text, -1) {
			figure, unit, name := match[1], match[2], match[3]
			defaultValue, isKnown := defaults[name]
			if !isKnown && !ownNamePattern.MatchString(name) {
				continue
			}
			compared++
			if !equalsDefault(figure, unit, defaultValue) {
				t.Errorf("%s says %q, but the default of %s is %q", page, match[0], name, defaultValue)
			}
		}
	}
	t.Logf("compared %d defaults", compared)
	if compared == 0 {
		t.Error("found no default in any page")
	}
}
