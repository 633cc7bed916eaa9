// Package shed implements load shedding: it rejects requests while the process's CPU usage is too high, as
// SlimFaas for .NET does, and accepts them again once usage is clearly lower. Rejecting is cheap, so the
// requests already accepted can finish.
package shed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Rule configures when requests are shed.
type Rule struct {
	// Shedding starts when CPU usage reaches HighPercent, and stops when it falls to LowPercent.
	HighPercent, LowPercent float64
	// Interval is the time between CPU measurements.
	Interval time.Duration
	// RetryAfter is the delay suggested to rejected callers. Zero omits it.
	RetryAfter time.Duration
	// ExcludedPaths lists paths that are never rejected. They match exactly, ignoring case.
	ExcludedPaths []string
}

// minInterval is the shortest meaningful interval, since the kernel accounts CPU time in 10 ms ticks.
const minInterval = 100 * time.Millisecond

// Validate checks the rule against the same constraints as SlimFaas for .NET.
func (r Rule) Validate() error {
	var errs []error
	if r.LowPercent < 0 || r.HighPercent > 100 || r.LowPercent >= r.HighPercent {
		errs = append(errs, fmt.Errorf("invalid CPU thresholds %v%% and %v%%: expected 0 <= low < high <= 100",
			r.LowPercent, r.HighPercent))
	}
	if r.Interval < minInterval {
		errs = append(errs, fmt.Errorf("invalid interval %v: expected at least %v", r.Interval, minInterval))
	}
	if r.RetryAfter < 0 {
		errs = append(errs, fmt.Errorf("invalid Retry-After %v: expected at least 0", r.RetryAfter))
	}
	return errors.Join(errs...)
}

// shouldShed reports whether to shed load in the next interval, given whether load is being shed now and the
// CPU usage of the last interval.
func (r Rule) shouldShed(shedding bool, usagePercent float64) bool {
	switch {
	case usagePercent >= r.HighPercent:
		return true
	case usagePercent <= r.LowPercent:
		return false
	}
	return shedding
}

// Shedder measures CPU usage and decides whether to reject requests. It is safe for concurrent use. A nil
// Shedder rejects nothing.
type Shedder struct {
	rule          Rule
	rootFS        fs.FS // for reading cgroup limits
	onChange      func(isShedding bool, usagePercent float64)
	isShedding    atomic.Bool
	rejectedCount atomic.Uint64
}

// New returns a Shedder that accepts all requests until Run has taken a measurement. onChange is called
// whenever shedding starts or stops.
func New(rule Rule, onChange func(isShedding bool, usagePercent float64)) *Shedder {
	return &Shedder{rule: rule, rootFS: os.DirFS("/"), onChange: onChange}
}

// Run samples CPU usage at every Interval, and starts or stops shedding accordingly, until ctx ends.
func (s *Shedder) Run(ctx context.Context) error {
	tick := time.NewTicker(s.rule.Interval)
	defer tick.Stop()
	lastCPUTime, lastSampleAt := processCPUTime(), time.Now()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		cpuTime, now := processCPUTime(), time.Now()
		s.recordSample(cpuPercent(cpuTime-lastCPUTime, now.Sub(lastSampleAt), s.availableCPUs()))
		lastCPUTime = cpuTime
		lastSampleAt = now
	}
}

// availableCPUs returns how many CPUs the edge can use. GOMAXPROCS alone is not enough, because the edge
// adjusts it at run time and may raise it above the machine's CPU count.
func (s *Shedder) availableCPUs() float64 {
	return min(float64(min(runtime.GOMAXPROCS(0), runtime.NumCPU())), cgroupCPULimit(s.rootFS))
}

// cpuPercent returns the CPU time used as a percentage of what cpus could have provided.
func cpuPercent(cpuTime, elapsed time.Duration, cpus float64) float64 {
	if elapsed <= 0 {
		return 0
	}
	return float64(cpuTime) / (float64(elapsed) * cpus) * 100
}

// recordSample starts or stops shedding according to the CPU usage of the last interval.
func (s *Shedder) recordSample(usagePercent float64) {
	wasShedding := s.isShedding.Load()
	if isShedding := s.rule.shouldShed(wasShedding, usagePercent); isShedding != wasShedding {
		s.isShedding.Store(isShedding)
		s.onChange(isShedding, usagePercent)
	}
}

// RejectIfShedding reports whether a request for path must be rejected now, and counts the rejection.
func (s *Shedder) RejectIfShedding(path string) (retryAfter time.Duration, reject bool) {
	if s == nil || !s.isShedding.Load() {
		return 0, false
	}
	if slices.ContainsFunc(s.rule.ExcludedPaths, func(e string) bool { return strings.EqualFold(e, path) }) {
		return 0, false
	}
	s.rejectedCount.Add(1)
	return s.rule.RetryAfter, true
}

// IsShedding reports whether requests are currently being rejected.
func (s *Shedder) IsShedding() bool { return s != nil && s.isShedding.Load() }

// RejectedCount returns the number of requests rejected so far.
func (s *Shedder) RejectedCount() uint64 {
	if s == nil {
		return 0
	}
	return s.rejectedCount.Load()
}

// processCPUTime returns the user and system CPU time that the process has used.
func processCPUTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0 // cannot fail for RUSAGE_SELF
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
