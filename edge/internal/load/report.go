package load

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/notify"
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

// changeRepeats is how many more times a change is reported, once per second. The bus may lose a report, and
// the next full one is up to 5 s away.
const changeRepeats = 2

// Reporter publishes a Tracker's counts to the scalers. It reports a function immediately when it becomes
// active or idle, other changes every second, and all functions every 5 s in a full report of numbered parts.
type Reporter struct {
	Tracker     *Tracker
	Edge        string
	Incarnation string
	// Epoch returns the function table's epoch. A new epoch triggers an immediate full report, because the
	// new leading scaler waits for one.
	Epoch func() uint64
	// Draining returns a function's draining replicas, with their open calls and the record version that
	// marked them.
	Draining func(function string) []*wire.DrainReport
	// Busy returns the other replicas that have open calls. This and the following callbacks, except Publish,
	// may be nil.
	Busy func(function string) []*wire.BusyReplica
	// Refusing returns the replicas that are marked ready but refuse every connection.
	Refusing func(function string) []string
	// Full returns the replicas whose accept backlog has recently been full.
	Full func(function string) []string
	// Unreachable returns the ready replicas that have never accepted a connection.
	Unreachable func(function string) []string
	// Ended returns how many calls of a function have ended, and how many of those failed.
	Ended func(function string) (all, failed uint64)
	// Outcomes returns the outcomes of a function's most recent calls.
	Outcomes func(function string, now time.Time) health.Calls
	// Publish sends a report on the bus. Repeats and full reports make up for lost ones.
	Publish func(*wire.LoadReport) error

	sequence    uint64
	epoch       uint64
	repeatsLeft map[string]int                // remaining repeats of each function's last change
	sent        map[string]*wire.FunctionLoad // as last published; age not compared
	sentLastEnd map[string]int64              // lastEnd as last published
}

// Run reports until ctx ends. It then sends a final full report, so that the scalers see the edge's last
// state.
func (r *Reporter) Run(ctx context.Context) {
	r.sent, r.sentLastEnd, r.repeatsLeft = map[string]*wire.FunctionLoad{}, map[string]int64{}, map[string]int{}
	changeTicker, fullTicker := notify.NewTicker(wire.ReportEvery), notify.NewTicker(wire.FullReportEvery)
	defer changeTicker.Stop()
	defer fullTicker.Stop()
	gap := time.NewTimer(0)
	defer gap.Stop()
	r.reportAll()
	for {
		select {
		case <-ctx.Done():
			r.reportAll()
			return
		case <-fullTicker.C:
			r.reportAll()
		case <-changeTicker.C:
			r.reportChanges(false)
		case <-r.Tracker.signal:
			r.reportChanges(true)
			gap.Reset(minReportGap)
			select {
			case <-gap.C:
			case <-ctx.Done():
			}
		}
	}
}

// RequestFullReport triggers an immediate full report, for example after a bus reconnect or a new table
// epoch.
func (t *Tracker) RequestFullReport() {
	t.fullReportDue.Store(true)
	t.signalReporter()
}

// reportChanges publishes the functions that differ from their last report. If urgentOnly is set, it
// considers only those marked by Function.MarkChanged.
func (r *Reporter) reportChanges(urgentOnly bool) {
	if r.Tracker.fullReportDue.Swap(false) || r.Epoch() != r.epoch {
		r.reportAll()
		return
	}
	candidates := r.Tracker.takeChanged()
	dirty := make(map[*Function]bool, len(candidates))
	for _, f := range candidates {
		dirty[f] = true
	}
	if !urgentOnly {
		candidates = r.Tracker.allFunctions()
	}
	var functions []*wire.FunctionLoad
	for _, f := range candidates {
		changed := dirty[f]
		if !changed && r.repeatsLeft[f.name] == 0 && r.isKnownIdle(f) {
			continue
		}
		current, end := r.measure(f)
		switch {
		case changed || r.differsFromSent(current, end):
			r.repeatsLeft[f.name] = changeRepeats
		case r.repeatsLeft[f.name] > 0:
			r.repeatsLeft[f.name]--
			if r.repeatsLeft[f.name] == 0 {
				delete(r.repeatsLeft, f.name)
			}
		case len(current.Draining) == 0: // drains are always reported, because the scaler is waiting
			continue
		}
		functions = append(functions, current)
		r.sent[f.name], r.sentLastEnd[f.name] = current, end
	}
	if len(functions) > 0 {
		r.publish(functions, false)
	}
}

// isKnownIdle cheaply reports whether a function is idle and was last reported as idle. This holds for most
// functions most of the time.
func (r *Reporter) isKnownIdle(f *Function) bool {
	end, last := f.lastEnd.Load(), r.sent[f.name]
	if f.active.Load() != 0 || len(r.Draining(f.name)) > 0 || end != r.sentLastEnd[f.name] ||
		len(r.refusingReplicas(f)) > 0 {
		return false
	}
	return last == nil || !hasActivity(last)
}

// reportAll publishes a full report of all functions that have, or have had, activity.
func (r *Reporter) reportAll() {
	r.epoch = r.Epoch()
	functions := []*wire.FunctionLoad{}
	clear(r.sent)
	clear(r.sentLastEnd)
	r.Tracker.takeChanged()
	for _, f := range r.Tracker.allFunctions() {
		if r.isKnownIdle(f) {
			continue // r.sent was just cleared, so the function has never been called
		}
		current, end := r.measure(f)
		r.sent[f.name], r.sentLastEnd[f.name] = current, end
		if hasActivity(current) || current.ActiveBefore {
			functions = append(functions, current)
		}
	}
	r.publish(functions, true)
}

// measure reads a function's counters. end is the time of its last activity. It is read first, so that a call
// that ends during the measurement is included in the next report.
func (r *Reporter) measure(f *Function) (m *wire.FunctionLoad, end int64) {
	end = f.lastEnd.Load()
	m = &wire.FunctionLoad{Function: f.name, Draining: r.Draining(f.name), Refusing: r.refusingReplicas(f)}
	m.InFlight, m.Streams = clampCount(f.inFlight.Load()), clampCount(f.streams.Load())
	m.Parked, m.Deliveries = clampCount(f.pending.Load()), clampCount(f.deliveries.Load())
	m.Calls, m.Work = workCount(&f.syncTime, f.tracker), workCount(&f.deliveryTime, f.tracker)
	m.ReadAtUs = f.tracker.nowMicros()
	if r.Busy != nil {
		m.Busy = r.Busy(f.name)
	}
	if r.Full != nil {
		m.Full = r.Full(f.name)
	}
	if r.Unreachable != nil {
		m.Unreachable = r.Unreachable(f.name)
	}
	if r.Ended != nil {
		m.Ended, m.Failed = r.Ended(f.name)
	}
	if r.Outcomes != nil {
		now := time.Now()
		m.Outcomes, m.ParkedStillMs = encodeOutcomes(r.Outcomes(f.name, now), now), ageMs(f.PendingSince(), now)
	}
	if end != 0 {
		m.ActiveBefore, m.AgeMs = true, uint64(max(0, f.tracker.nowNanos()-end))/uint64(time.Millisecond)
	}
	return m, end
}

// workCount converts c for a report. It returns nil if the function never had such a call.
func workCount(c *busyTime, t *Tracker) *wire.WorkCount {
	begun := c.started.Load()
	if begun == 0 {
		return nil
	}
	return &wire.WorkCount{Begun: begun, BusyUs: c.read(t.nowMicros)}
}

func (r *Reporter) refusingReplicas(f *Function) []string {
	if r.Refusing == nil {
		return nil
	}
	return r.Refusing(f.name)
}

// hasActivity reports whether m shows open calls, or replicas that are draining or failing.
func hasActivity(m *wire.FunctionLoad) bool {
	return m.InFlight != 0 || m.Streams != 0 || m.Parked != 0 || m.Deliveries != 0 || len(m.Draining) > 0 ||
		len(m.Refusing) > 0 ||
		len(m.Unreachable) > 0
}

func clampCount(n int64) uint32 { return uint32(max(0, n)) }

func (r *Reporter) differsFromSent(m *wire.FunctionLoad, end int64) bool {
	last := r.sent[m.Function]
	if last == nil {
		return hasActivity(m) || m.ActiveBefore
	}
	return r.sentLastEnd[m.Function] != end || last.InFlight != m.InFlight || last.Streams != m.Streams ||
		last.Parked != m.Parked || last.Deliveries != m.Deliveries || !slices.Equal(last.Refusing, m.Refusing) ||
		!slices.Equal(last.Unreachable, m.Unreachable) ||
		!slices.EqualFunc(last.Draining, m.Draining, func(a, b *wire.DrainReport) bool { return proto.Equal(a, b) })
}

// publish sends the functions in as many messages as their size requires. The parts of a full report are
// numbered.
func (r *Reporter) publish(functions []*wire.FunctionLoad, full bool) {
	slices.SortFunc(functions, func(a, b *wire.FunctionLoad) int { return cmp.Compare(a.Function, b.Function) })
	var parts [][]*wire.FunctionLoad
	size := maxReportBytes + 1
	for _, f := range functions {
		n := proto.Size(f) + 4
		size += n
		if size > maxReportBytes {
			parts, size = append(parts, nil), n
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], f)
	}
	if len(parts) == 0 {
		parts = [][]*wire.FunctionLoad{nil}
	}
	for i, part := range parts {
		r.sequence++
		m := &wire.LoadReport{
			Edge: r.Edge, Incarnation: r.Incarnation, Epoch: r.epoch, Sequence: r.sequence, Full: full, Functions: part,
		}
		if full {
			m.Part, m.Parts = uint32(i), uint32(len(parts))
		}
		_ = r.Publish(m) // the bus counts failures, and the next report makes up for this one
	}
}
