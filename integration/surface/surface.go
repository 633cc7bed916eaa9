// Package surface keeps the list of all that people and their programs can build on, so that it stays.
//
// list.txt has one fact a line: its name, and behind " | " what else is promised about it, such as a type and a default.
// The test takes the facts from what the programs say and answer, and compares them with the list. `make surface` writes
// the list anew.
package surface

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Facts are lines of the list.
type Facts map[string]bool

// Add facts, each written as fmt.Sprintf does.
func (f Facts) Add(format string, values ...any) {
	f[strings.TrimSpace(fmt.Sprintf(format, values...))] = true
}

// Read the text of a list. Lines that begin with # are remarks.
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

// ReadRemoved reads the facts that were taken away on purpose, each with its reason behind " # ".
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

// Difference is what sets the surface of today apart from the list.
type Difference struct {
	Gone    []string // facts of the list that do not hold, with what holds instead
	New     []string // facts that the list lacks
	Revived []string // facts that are said to be removed, and hold
}

// Compare the list with today's facts. What is removed on purpose may be gone.
func Compare(list, removed, today Facts) (d Difference) {
	now := map[string][]string{}
	for _, fact := range slices.Sorted(maps.Keys(today)) {
		name, rest, _ := strings.Cut(fact, " | ")
		now[name] = append(now[name], rest)
	}
	for _, fact := range slices.Sorted(maps.Keys(list)) {
		if today[fact] || removed[fact] {
			continue
		}
		name, rest, _ := strings.Cut(fact, " | ")
		if instead, ok := now[name]; ok {
			d.Gone = append(d.Gone, fmt.Sprintf("%s: was %q, is %q", name, rest, strings.Join(instead, `" and "`)))
		} else {
			d.Gone = append(d.Gone, name+": is gone")
		}
	}
	for _, fact := range slices.Sorted(maps.Keys(today)) {
		if removed[fact] {
			d.Revived = append(d.Revived, fact)
		} else if !list[fact] {
			d.New = append(d.New, fact)
		}
	}
	return d
}
