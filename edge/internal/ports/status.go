package ports

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits of wire.Listeners.
const (
	maxReportedFailures = 64
	maxReportedDrops    = 32
	maxReasonBytes      = 200
	dropRetention       = 10 * time.Minute
)

// dropNoticeInterval is the minimum time between two log lines and immediate reports about a port's dropped
// connections. The periodic reports carry the others.
const dropNoticeInterval = time.Second

// status is what the edge reports about its ports. All maps are keyed by port.
type status struct {
	mu          sync.Mutex // guards the fields below
	open        map[int]grant
	failed      map[int]string
	lastDrops   map[int]drop
	dropCounts  map[string]uint64 // by dropReason
	isWithdrawn bool
}

// drop is a connection that was closed without being forwarded.
type drop struct {
	reason    string
	at        time.Time
	noticedAt time.Time // of the last log line about the port
}

// update replaces the open and failed ports, logs the differences, and reports whether there were any.
func (s *status) update(open map[int]grant, failed map[int]string, log *slog.Logger) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, g := range open {
		if s.open[number].function != g.function {
			log.Info("listening for function", "fn", g.function.Name(), "port", number, "tcp", g.port.TCP)
			changed = true
		}
	}
	for number, reason := range failed {
		if s.failed[number] != reason {
			log.Warn("cannot open function port", "port", number, "reason", reason)
			changed = true
		}
	}
	changed = changed || len(open) != len(s.open) || len(failed) != len(s.failed)
	maps.DeleteFunc(s.lastDrops, func(number int, _ drop) bool { return open[number].function != s.open[number].function })
	s.open = open
	s.failed = failed
	return changed
}

// recordDrop counts a dropped connection, and reports whether to log and report it now.
func (s *status) recordDrop(port int, err error, now time.Time) (shouldNotify bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastDrops == nil {
		s.lastDrops = map[int]drop{}
		s.dropCounts = map[string]uint64{}
	}
	s.dropCounts[dropReason(err)]++
	previous := s.lastDrops[port]
	current := drop{reason: err.Error(), at: now, noticedAt: previous.noticedAt}
	isRepeat := previous.reason == current.reason && now.Sub(previous.at) < time.Minute
	shouldNotify = !isRepeat && now.Sub(previous.noticedAt) >= dropNoticeInterval
	if shouldNotify {
		current.noticedAt = now
	}
	s.lastDrops[port] = current
	return shouldNotify
}

// dropReason classifies the error of a dropped connection for the metrics.
func dropReason(err error) string {
	switch {
	case errors.Is(err, errNotAdmitted):
		return "not_admitted"
	case errors.Is(err, synccall.ErrNoData):
		return "no_data"
	case errors.Is(err, quota.ErrFull), errors.Is(err, quota.ErrCallerLimit), errors.Is(err, replica.ErrTooManyPending):
		return "limit"
	}
	return "no_replica"
}

// Withdraw reports all ports as closed although they still accept connections, so that Services stop pointing at this
// edge before it shuts down.
func (m *Manager) Withdraw() {
	m.status.mu.Lock()
	m.status.isWithdrawn = true
	hadPorts := len(m.status.open) > 0
	m.status.mu.Unlock()
	if hadPorts {
		m.OnChange()
	}
}

// Report returns the state of the ports for the scalers, or nil if there is nothing to report.
func (m *Manager) Report() *wire.Listeners {
	s, now := &m.status, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isWithdrawn || len(s.open)+len(s.failed) == 0 {
		return nil
	}
	report := &wire.Listeners{}
	for _, number := range slices.Sorted(maps.Keys(s.open)) {
		report.Open = append(report.Open, uint32(number))
	}
	for _, number := range slices.Sorted(maps.Keys(s.failed))[:min(len(s.failed), maxReportedFailures)] {
		report.Failed = append(report.Failed, newPortError(number, s.failed[number], 0))
	}
	maps.DeleteFunc(s.lastDrops, func(_ int, d drop) bool { return now.Sub(d.at) > dropRetention })
	newestFirst := slices.SortedFunc(maps.Keys(s.lastDrops), func(a, b int) int {
		return s.lastDrops[b].at.Compare(s.lastDrops[a].at)
	})
	for _, number := range newestFirst[:min(len(newestFirst), maxReportedDrops)] {
		d := s.lastDrops[number]
		report.Dropped = append(report.Dropped, newPortError(number, d.reason, now.Sub(d.at)))
	}
	return report
}

func newPortError(port int, reason string, age time.Duration) *wire.PortError {
	return &wire.PortError{
		Port:   uint32(port),
		Reason: truncate.ValidPrefix(reason, maxReasonBytes),
		AgeMs:  uint64(max(0, age.Milliseconds())),
	}
}

// Stats is a snapshot for the metrics.
type Stats struct {
	Open        []OpenPort
	FailedCount int
	// DropCounts counts the TCP connections that were not forwarded, by reason.
	DropCounts map[string]uint64
}

// OpenPort is a port on which the edge listens for a function.
type OpenPort struct {
	Function *replica.Function
	Number   int
	TCP      bool
}

// Stats returns the current state of the ports.
func (m *Manager) Stats() Stats {
	s := &m.status
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := Stats{FailedCount: len(s.failed), DropCounts: maps.Clone(s.dropCounts)}
	for number, g := range s.open {
		stats.Open = append(stats.Open, OpenPort{g.function, number, g.port.TCP})
	}
	return stats
}
