package sockowner

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// Any caller can cause a scan. After a burst, scans therefore take only one part in scanPeriodFactor of the time.
	scanPeriodFactor = 5
	scanBurst        = time.Second
)

// Conn is a TCP connection, as its client sees it.
//
// A connection is identified by both of its ends. Linux gives one source port to several connections if their
// destinations differ, so the client's end alone could be that of another process.
type Conn struct{ Client, Server netip.AddrPort }

// normalized returns c without the IPv4-in-IPv6 prefixes that a dual-stack socket adds.
func (c Conn) normalized() Conn {
	unmap := func(end netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(end.Addr().Unmap(), end.Port()) }
	return Conn{Client: unmap(c.Client), Server: unmap(c.Server)}
}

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

// A Finder finds which of some process groups has opened a loopback connection. On a laptop, nothing else tells the
// calls of a function from those of any other program.
//
// A scan reads tables of the whole system, so one runs at a time, and serves all lookups that have waited for it.
type Finder struct {
	listGroups func(context.Context) ([]int, error)
	scan       func(groups []int) owners

	lock       chan struct{} // guards the fields below
	startedAt  time.Time     // of the last scan
	found      owners
	err        error
	nextScanAt time.Time
}

// NewFinder returns a Finder that calls listGroups before each scan.
func NewFinder(listGroups func(context.Context) ([]int, error)) *Finder {
	return &Finder{listGroups: listGroups, scan: scan, lock: make(chan struct{}, 1)}
}

// Find returns which of the process groups, with its descendants, has opened c, or 0.
func (f *Finder) Find(ctx context.Context, c Conn) (group int, err error) {
	c = c.normalized()
	found, err := f.currentOwners(ctx)
	if _, isListed := found[c]; err == nil && len(found) > 0 && !isListed { // a table that changes can omit a row
		found, err = f.currentOwners(ctx)
	}
	return found[c], err
}

// currentOwners returns the result of a scan that began after the call.
func (f *Finder) currentOwners(ctx context.Context) (owners, error) {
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
