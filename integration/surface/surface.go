// Package surface guards the public API of SlimFaas (its "surface"), meaning everything that users and their
// programs can depend on, against accidental changes.
//
// list.txt describes that API with one entry, called a fact, per line. A fact is the name of a route, flag,
// metric or the like, optionally followed by a vertical bar and details such as a type and a default.
// TestSurface collects the facts from the programs' output, responses and sources, and compares them with the
// list. `make surface` regenerates the list.
package surface

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Facts is a set of entries of the public API, each in the format of a line of list.txt.
type Facts map[string]bool

// Add adds one fact, formatted with fmt.Sprintf.
func (f Facts) Add(format string, values ...any) {
	f[strings.TrimSpace(fmt.Sprintf(format, values...))] = true
}

// Read parses the text of a list. Lines that begin with # are comments.
func Read(text string) Facts {
	f := Facts{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			f[line] = true
		}
	}
	return f
}

func (f Facts) String() string {
	return strings.Join(slices.Sorted(maps.Keys(f)), "\n") + "\n"
}

// ReadRemoved parses the facts that were removed on purpose. Each must be followed by " # " and a reason.
func ReadRemoved(text string) (removed Facts, err error) {
	removed = Facts{}
	for line := range Read(text) {
		fact, reason, _ := strings.Cut(line, " # ")
		if strings.TrimSpace(reason) == "" {
			return nil, fmt.Errorf("%q has no reason: write it behind \" # \"", line)
		}
		removed[strings.TrimSpace(fact)] = true
	}
	return removed, nil
}

// Difference describes how the current surface differs from the list.
type Difference struct {
	Gone    []string // listed entries that changed or disappeared, with their current form
	New     []string // current entries that are missing from the list
	Revived []string // entries that are recorded as removed but still exist
}

// Compare compares the facts in list.txt (listed) with those collected from the programs (current). Facts
// that were removed on purpose (removed) may be listed without being current.
func Compare(listed, removed, current Facts) (d Difference) {
	detailsByName := map[string][]string{}
	for _, fact := range slices.Sorted(maps.Keys(current)) {
		name, details, _ := strings.Cut(fact, " | ")
		detailsByName[name] = append(detailsByName[name], details)
	}
	for _, fact := range slices.Sorted(maps.Keys(listed)) {
		if current[fact] || removed[fact] {
			continue
		}
		name, details, _ := strings.Cut(fact, " | ")
		if currentDetails, ok := detailsByName[name]; ok {
			d.Gone = append(d.Gone, fmt.Sprintf("%s: was %q, is %q", name, details, strings.Join(currentDetails, `" and "`)))
		} else {
			d.Gone = append(d.Gone, name+": is gone")
		}
	}
	for _, fact := range slices.Sorted(maps.Keys(current)) {
		if removed[fact] {
			d.Revived = append(d.Revived, fact)
		} else if !listed[fact] {
			d.New = append(d.New, fact)
		}
	}
	return d
}
