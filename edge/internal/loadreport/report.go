package loadreport

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minReportGap is the minimum time between two immediate reports. A function that alternates between idle
	// and active on every call then costs a hundred small messages per second rather than thousands.
	minReportGap = 10 * time.Millisecond
	// maxReportBytes limits the functions in one message, leaving room for the envelope below
	// wire.MaxBusMessage.
	maxReportBytes = 60 << 10
)

// changeRepeatCount is how many more times a change is reported, once per second. The bus may lose a report, and
// the next full one is up to 5 s away.
const changeRepeatCount = 2

// Functions is what the edge knows of functions besides their counters. *replica.Set implements it. Its methods return
// zero values for an unknown name.
type Functions interface {
	// Epoch returns the function table's epoch, which increases whenever another scaler becomes the leader. A
	// new epoch triggers an immediate full report, because the new leader waits for one.
	Epoch() uint64
	// ReplicaReport returns what the scalers must know of a function's replicas.
	ReplicaReport(name string) ReplicaReport
	// HasDrainingOrRefusing reports whether ReplicaReport would list such a replica. It is cheap enough to call for
	// every idle function.
	HasDrainingOrRefusing(name string) bool
	// RecentCalls returns the outcomes of a function's most recent calls.
	RecentCalls(name string, now time.Time) health.RecentCalls
}

// ReplicaReport is the state of one function's replicas, as this edge sees it.
type ReplicaReport struct {
	Draining    []*wire.DrainReport // each with its open calls, and the version of the record that marked it
	Busy        []*wire.BusyReplica // have open calls, and are not draining
	Refusing    []string            // are marked ready, but refuse every connection
	BacklogFull []string            // have recently had a full accept backlog
	Unreachable []string            // are marked ready, but have never accepted a connection
	EndedCalls  uint64
	FailedCalls uint64 // those of EndedCalls that failed
}

// Reporter publishes a Tracker's counts to the scalers. It reports a function immediately when it becomes
// active or idle, unless its traffic is steady. It reports other changes every second, and all functions every 5 s in
// a full report of numbered parts.
type Reporter struct {
	Tracker  *Tracker
	EdgeName string
	// Incarnation distinguishes this process from earlier ones with the same EdgeName.
	Incarnation string
	Functions   Functions
	// Listeners returns the state of the functions' ports, which every full report includes. It may be nil.
	Listeners func() *wire.Listeners
	// Publish sends a report on the bus. Repeats and full reports make up for lost ones.
	Publish func(*wire.LoadReport) error

	// sequence is the number of the last message published, and reportedEpoch is the epoch at the last full
	// report.
	sequence           uint64
	reportedEpoch      uint64
	repeatsLeft        map[string]int                // remaining repeats of each function's last change
	lastReported       map[string]*wire.FunctionLoad // by function name
	reportedActivityAt map[string]int64              // Function.lastActivityAt as last published
}

// Run reports until ctx ends. It then sends a final full report, so that the scalers see the edge's last
// state.
func (r *Reporter) Run(ctx context.Context) {
	r.lastReported = map[string]*wire.FunctionLoad{}
	r.reportedActivityAt = map[string]int64{}
	r.repeatsLeft = map[string]int{}
	changeTicker, fullTicker := notify.NewTicker(wire.ReportInterval), notify.NewTicker(wire.FullReportInterval)
	defer changeTicker.Stop()
	defer fullTicker.Stop()
	gapTimer := time.NewTimer(0)
	defer gapTimer.Stop()
	r.reportAll()
	for {
		select {
		case <-ctx.Done():
			r.reportAll()
			return
		case <-fullTicker.C:
			r.reportAll()
		case <-changeTicker.C:
			// The periodic check considers all functions, not only the marked ones.
			r.reportChanges(false)
		case q := <-r.Tracker.queries:
			r.respondTo(q)
		case <-r.Tracker.reporterSignal:
			// An immediate report covers only the functions that were marked as changed.
			r.reportChanges(true)
			gapTimer.Reset(minReportGap)
			select {
			case <-gapTimer.C:
			case <-ctx.Done():
			}
		}
	}
}

// RequestFullReport triggers an immediate full report, for example after a bus reconnect or a change of the
// leading scaler.
func (t *Tracker) RequestFullReport() {
	t.fullReportDue.Store(true)
	t.signalReporter()
}

// reportChanges publishes the functions that differ from their last report. If markedOnly is set, it
// considers only those marked by Function.MarkChanged.
func (r *Reporter) reportChanges(markedOnly bool) {
	r.Tracker.updateWindows()
	if r.Tracker.fullReportDue.Swap(false) || r.Functions.Epoch() != r.reportedEpoch {
		r.reportAll()
		return
	}
	candidates := r.Tracker.takeChanged()
	isMarkedChanged := make(map[*Function]bool, len(candidates))
	for _, f := range candidates {
		isMarkedChanged[f] = true
	}
	if !markedOnly {
		candidates = r.Tracker.allFunctions()
	}
	var functions []*wire.FunctionLoad
	for _, f := range candidates {
		markedChanged := isMarkedChanged[f]
		if !markedChanged && r.repeatsLeft[f.name] == 0 && r.isKnownIdle(f) {
			continue
		}
		current, lastActivityAt := r.readCounters(f)
		switch {
		case markedChanged || r.differsFromLastReport(current, lastActivityAt):
			r.repeatsLeft[f.name] = changeRepeatCount
		case r.repeatsLeft[f.name] > 0:
			r.repeatsLeft[f.name]--
			if r.repeatsLeft[f.name] == 0 {
				delete(r.repeatsLeft, f.name)
			}
		case len(current.Draining) == 0: // drains are always reported, because the scaler is waiting
			continue
		}
		functions = append(functions, current)
		r.recordReported(f, current, lastActivityAt)
	}
	if len(functions) > 0 {
		r.send(r.Publish, functions, false, nil)
	}
}

// recordReported notes what the scalers are told about a function. If that includes open calls, their end is
// reported at once, because it starts the idle timeout.
func (r *Reporter) recordReported(f *Function, report *wire.FunctionLoad, lastActivityAt int64) {
	r.lastReported[f.name] = report
	r.reportedActivityAt[f.name] = lastActivityAt
	f.publishedActivityAt.Store(lastActivityAt)
	if report.InFlight+report.Streams+report.Parked+report.Deliveries == 0 {
		return
	}
	f.reportsIdle.Store(true)
	if f.activeCount.Load() == 0 && f.reportsIdle.Swap(false) { // they have ended since the counters were read
		f.MarkChanged()
	}
}

// isKnownIdle cheaply reports whether a function is idle and was last reported as idle. This holds for most
// functions most of the time.
func (r *Reporter) isKnownIdle(f *Function) bool {
	lastActivityAt, lastReport := f.lastActivityAt.Load(), r.lastReported[f.name]
	if f.activeCount.Load() != 0 || f.connections.Load() != 0 || lastActivityAt != r.reportedActivityAt[f.name] ||
		r.Functions.HasDrainingOrRefusing(f.name) {
		return false
	}
	return lastReport == nil || !hasActivity(lastReport)
}

// reportAll publishes a full report of all functions that have, or have had, activity.
func (r *Reporter) reportAll() {
	r.reportedEpoch = r.Functions.Epoch()
	functions := []*wire.FunctionLoad{}
	clear(r.lastReported)
	clear(r.reportedActivityAt)
	r.Tracker.takeChanged()
	for _, f := range r.Tracker.allFunctions() {
		if r.isKnownIdle(f) {
			continue // r.lastReported was just cleared, so this means that it was never called
		}
		current, lastActivityAt := r.readCounters(f)
		r.recordReported(f, current, lastActivityAt)
		if hasActivity(current) || current.HasBeenActive {
			functions = append(functions, current)
		}
	}
	var listeners *wire.Listeners
	if r.Listeners != nil {
		listeners = r.Listeners()
	}
	r.send(r.Publish, functions, true, listeners)
}

// readCounters reads a function's counters. lastActivityAt is read first, so that a call that ends during the
// measurement is included in the next report.
func (r *Reporter) readCounters(f *Function) (report *wire.FunctionLoad, lastActivityAt int64) {
	lastActivityAt = f.lastActivityAt.Load()
	replicas := r.Functions.ReplicaReport(f.name)
	report = &wire.FunctionLoad{
		Function:    f.name,
		Draining:    replicas.Draining,
		Busy:        replicas.Busy,
		Refusing:    replicas.Refusing,
		Full:        replicas.BacklogFull,
		Unreachable: replicas.Unreachable,
		Ended:       replicas.EndedCalls,
		Failed:      replicas.FailedCalls,
	}
	report.InFlight, report.Streams = clampCount(f.syncCalls.Load()), clampCount(f.streams.Load())
	// On the wire, requests that are waiting for a replica are called "parked".
	report.Parked, report.Deliveries = clampCount(f.pending.Load()), clampCount(f.deliveries.Load())
	report.Connections = clampCount(f.connections.Load())
	report.Standing = clampCount(f.standing.Load())
	report.Admitted = clampCount(f.admitted.Load())
	report.Silent = clampCount(f.silent.Load())
	// Calls and Work hold the number and total duration of sync calls and of deliveries, respectively.
	report.Calls = encodeWorkCount(&f.syncBusyTime, f.tracker)
	report.Work = encodeWorkCount(&f.deliveryBusyTime, f.tracker)
	report.ReadAtUs = f.tracker.nowMicros()
	now := time.Now()
	report.Outcomes = encodeOutcomes(r.Functions.RecentCalls(f.name, now), now)
	report.ParkedStillMs = ageMs(f.PendingSince(), now)
	if lastActivityAt != 0 {
		report.HasBeenActive = true
		report.AgeMs = uint64(max(0, f.tracker.nowNanos()-lastActivityAt)) / uint64(time.Millisecond)
	}
	return report, lastActivityAt
}

// encodeWorkCount returns the number and total duration of the calls counted in busy, or nil if there were
// none.
func encodeWorkCount(busy *busyTime, t *Tracker) *wire.WorkCount {
	startedCalls := busy.startedCalls.Load()
	if startedCalls == 0 {
		return nil
	}
	return &wire.WorkCount{Begun: startedCalls, BusyUs: busy.readTotalMicros(t.nowMicros)}
}

// hasActivity reports whether the report shows open calls, or replicas that are draining or failing.
func hasActivity(report *wire.FunctionLoad) bool {
	return report.InFlight != 0 || report.Streams != 0 || report.Parked != 0 || report.Deliveries != 0 ||
		report.Connections != 0 || len(report.Draining) > 0 ||
		len(report.Refusing) > 0 ||
		len(report.Unreachable) > 0
}

// clampCount converts a counter to its type on the wire. A negative value becomes 0.
func clampCount(n int64) uint32 { return uint32(max(0, n)) }

func (r *Reporter) differsFromLastReport(report *wire.FunctionLoad, lastActivityAt int64) bool {
	lastReport := r.lastReported[report.Function]
	if lastReport == nil {
		return hasActivity(report) || report.HasBeenActive
	}
	return r.reportedActivityAt[report.Function] != lastActivityAt || lastReport.InFlight != report.InFlight ||
		lastReport.Streams != report.Streams || lastReport.Connections != report.Connections ||
		lastReport.Standing != report.Standing || lastReport.Silent != report.Silent ||
		lastReport.Admitted != report.Admitted ||
		lastReport.Parked != report.Parked || lastReport.Deliveries != report.Deliveries ||
		!slices.Equal(lastReport.Refusing, report.Refusing) ||
		!slices.Equal(lastReport.Unreachable, report.Unreachable) ||
		!slices.EqualFunc(lastReport.Draining, report.Draining, func(a, b *wire.DrainReport) bool {
			return proto.Equal(a, b)
		})
}

// send passes the functions to publish, in as many messages as their size requires. The parts of a full report are
// numbered.
func (r *Reporter) send(
	publish func(*wire.LoadReport) error, functions []*wire.FunctionLoad, isFullReport bool, listeners *wire.Listeners,
) {
	slices.SortFunc(functions, func(a, b *wire.FunctionLoad) int { return cmp.Compare(a.Function, b.Function) })
	parts, partBytes := [][]*wire.FunctionLoad{nil}, proto.Size(listeners)
	for _, f := range functions {
		entryBytes := proto.Size(f) + 4
		partBytes += entryBytes
		if partBytes > maxReportBytes {
			parts, partBytes = append(parts, nil), entryBytes
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], f)
	}
	for i, part := range parts {
		r.sequence++
		message := &wire.LoadReport{
			Edge:        r.EdgeName,
			Incarnation: r.Incarnation,
			Epoch:       r.reportedEpoch,
			Sequence:    r.sequence,
			Full:        isFullReport,
			Functions:   part,
		}
		if i == 0 {
			message.Listeners = listeners
		}
		if isFullReport {
			message.Part, message.Parts = uint32(i), uint32(len(parts))
		}
		_ = publish(message) // the bus counts failures, and the next report makes up for this one
	}
}
