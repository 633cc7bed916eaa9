package sockowner

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// Any caller can cause a scan. After a burst, scans therefore take only one part in scanPeriodFactor of the time.
	scanPeriodFactor = 5
	scanBurst        = time.Second
)

// owners maps connections to their process groups. The group is 0 if it was not asked for.
type owners map[Conn]int

type processLinks struct{ parent, group int }

// processTree is indexed by process ID.
type processTree map[int]processLinks

// groupOf returns which of groups holds a process or its nearest ancestor, or 0. Programs such as timeout give their
// child a group of its own.
func (t processTree) groupOf(pid int, groups []int) int {
	for range len(t) { // reused IDs could form a loop
		links, exists := t[pid]
		if !exists {
			break
		}
		if slices.Contains(groups, links.group) {
			return links.group
		}
		pid = links.parent
	}
	return 0
}

// scanningFinder is the Finder of systems that cannot be asked about a single connection. A scan lists the whole
// system, so one runs at a time, and serves all lookups that have waited for it.
type scanningFinder struct {
	listGroups func(context.Context) ([]int, error)
	scan       func(groups []int) owners

	lock       chan struct{} // guards the fields below
	startedAt  time.Time     // of the last scan
	found      owners
	err        error
	nextScanAt time.Time
}

func newScanningFinder(listGroups func(context.Context) ([]int, error)) *scanningFinder {
	return &scanningFinder{listGroups: listGroups, scan: scanWithLsof, lock: make(chan struct{}, 1)}
}

// find implements Finder.Find.
func (f *scanningFinder) find(ctx context.Context, c Conn) (group int, err error) {
	found, err := f.currentOwners(ctx)
	if _, isListed := found[c]; err == nil && len(found) > 0 && !isListed { // a table that changes can omit a row
		found, err = f.currentOwners(ctx)
	}
	return found[c], err
}

// currentOwners returns the result of a scan that began after the call.
func (f *scanningFinder) currentOwners(ctx context.Context) (owners, error) {
	calledAt := time.Now()
	select {
	case f.lock <- struct{}{}:
		defer func() { <-f.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if f.startedAt.After(calledAt) {
		return f.found, f.err
	}
	if wait := time.Until(f.nextScanAt); wait > 0 && !notify.Sleep(ctx, wait) {
		return nil, ctx.Err()
	}
	f.startedAt = time.Now()
	ctx = context.WithoutCancel(ctx) // others wait for the result
	var groups []int
	f.found = nil
	groups, f.err = f.listGroups(ctx)
	if len(groups) > 0 {
		f.found = f.scan(groups)
	}
	if earliest := f.startedAt.Add(-scanBurst); f.nextScanAt.Before(earliest) {
		f.nextScanAt = earliest
	}
	f.nextScanAt = f.nextScanAt.Add(scanPeriodFactor * time.Since(f.startedAt))
	return f.found, f.err
}

// scanLsof has no retry delay, so that one stall does not refuse the callers that follow it.
var scanLsof = lsofRunner{program: "lsof", timeout: 10 * time.Second}

func scanWithLsof(groups []int) owners {
	// The directory of each process is selected too, so that ancestors without a connection are listed.
	out, _ := scanLsof.run("-FgRn", "-iTCP", "-dcwd") // after an error, no connection has an owner
	return ownersAmong(parseLsof(out), groups)
}

func ownersAmong(processes []lsofProcess, groups []int) owners {
	tree := processTree{}
	for _, process := range processes {
		tree[process.pid] = process.links
	}
	found := owners{}
	for _, process := range processes {
		for _, file := range process.files {
			if c, ok := file.conn(); ok {
				found[c] = max(found[c], tree.groupOf(process.pid, groups))
			}
		}
	}
	return found
}
