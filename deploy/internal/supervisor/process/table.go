package process

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// entry is a process of this machine, as the kernel lists it.
type entry struct {
	pid, parent, group int
	name               string // of the executable, possibly truncated
	start              uint64 // differs between two processes that had one pid
	dead               bool   // ended, and nobody has asked how yet

	// On Linux: how long it has had a processor, and how long the children had one whose end it has waited for.
	worked, inherited time.Duration
}

// alive: exists, has not ended, and is the one that started then.
func alive(pid int, start uint64) bool {
	e, err := look(pid)
	return err == nil && e.start == start && !e.dead
}

// markOf reads a variable from the environment that a process was started with.
func markOf(pid int, name string) string {
	for line := range bytes.SplitSeq(environment(pid), []byte{0}) {
		if value, ok := bytes.CutPrefix(line, []byte(name+"=")); ok {
			return string(value)
		}
	}
	return ""
}

// strays lists all processes that carry the mark of a state directory, but not this program.
func strays(state string) (found []int) {
	for _, e := range list() {
		if !e.dead && e.pid != os.Getpid() && markOf(e.pid, markState) == state {
			found = append(found, e.pid)
		}
	}
	return found
}

// Family lists the process and all that it has started, directly or not: by their parents, and where these have ended, by the mark in their
// environment. thorough also looks for the mark in the descendants of others, such as a service of the system that starts processes when it is asked
// to; for that it reads the environment of all processes.
func (p *Process) Family(thorough bool) []int {
	if !thorough {
		if family, ok := p.descendants(); ok {
			return family
		}
	}
	family := withDescendants(list(), func(e entry) bool { return e.group == p.PID || p.marks(e.pid) })
	family[p.PID] = entry{}
	return slices.Sorted(maps.Keys(family))
}

// withDescendants returns, by pid, the live processes that match and their live descendants.
func withDescendants(all []entry, match func(entry) bool) map[int]entry {
	found := map[int]entry{}
	for _, e := range all {
		if !e.dead && match(e) {
			found[e.pid] = e
		}
	}
	for grown := true; grown; {
		grown = false
		for _, e := range all {
			_, known := found[e.pid]
			_, parentKnown := found[e.parent]
			if !known && !e.dead && parentKnown {
				found[e.pid], grown = e, true
			}
		}
	}
	return found
}

// marks says whether a process has the mark of p.
func (p *Process) marks(pid int) bool {
	return markOf(pid, markProcess) == p.mark && markOf(pid, markState) == p.host.opts.State
}

// Started says by the mark in its environment which supervisor has started a process, directly or not, and under which name: the state directory
// and Spec.Name. Empty: none has.
func Started(pid int) (state, name string) {
	name, _, _ = strings.Cut(markOf(pid, markProcess), "#")
	return markOf(pid, markState), name
}
