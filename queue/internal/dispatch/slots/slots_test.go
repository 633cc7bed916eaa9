package slots

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var rotationStart = time.Unix(1_800_000_000, 0)

// formatGrants formats grants as "session:slots " pairs, sorted by session. A session identifies an edge, and
// a slot permits it one concurrent call. A grant gives the edge's new total, and is issued only if that
// changes.
func formatGrants(grants []Grant) string {
	slices.SortFunc(grants, func(a, b Grant) int { return int(a.Session) - int(b.Session) })
	text := ""
	for _, grant := range grants {
		text += fmt.Sprintf("%d:%d ", grant.Session, grant.Slots)
	}
	return text
}

func TestPlanDividesSlotsFairly(t *testing.T) {
	t.Parallel()
	// In a report, an edge states how many slots it holds, and how many it wants in total for its running and
	// queued calls.
	type report struct {
		session      uint64
		held, wanted uint32
	}
	for _, tt := range []struct {
		name    string
		limit   uint32
		reports []report
		want    string
	}{
		{"one edge gets what it wants", 10, []report{{1, 0, 4}}, "1:4 "},
		{"one edge gets at most the limit", 10, []report{{1, 0, 400}}, "1:10 "},
		{"two edges get equal shares", 10, []report{{1, 0, 400}, {2, 0, 400}}, "1:5 2:5 "},
		{"the remainder goes to one edge", 10, []report{{1, 0, 400}, {2, 0, 400}, {3, 0, 400}}, "1:4 2:3 3:3 "},
		{"unused share goes to other edges", 10, []report{{1, 0, 1}, {2, 0, 400}, {3, 0, 2}}, "1:1 2:7 3:2 "},
		{"held slots are not granted twice", 10, []report{{1, 10, 10}, {2, 0, 400}}, "1:5 "},
		{"idle slots are reclaimed as needed", 10, []report{{1, 10, 0}, {2, 0, 3}}, "1:7 "},
		{"idle slots stay if nobody wants them", 10, []report{{1, 6, 0}, {2, 0, 3}}, "2:3 "},
		{"a limit that was lowered", 4, []report{{1, 6, 6}, {2, 2, 2}}, "1:2 "},
		{"no limit is known yet", 0, []report{{1, 0, 400}}, ""},
		{"fewer slots than edges", 1, []report{{1, 0, 1}, {2, 0, 1}}, "1:1 "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var p Pool
			for _, s := range tt.reports {
				// ResetShare records the first report of an edge that has just connected.
				p.ResetShare(s.session, s.held, s.wanted)
			}
			// The last argument is the version of the resulting grants, which edges echo in their reports.
			grants, _ := p.Plan(tt.limit, rotationStart, 1, Related{})
			if got := formatGrants(grants); got != tt.want {
				t.Errorf("grants %q, want %q", got, tt.want)
			}
			if secondPlan, _ := p.Plan(tt.limit, rotationStart, 2, Related{}); len(secondPlan) > 0 {
				t.Errorf("a second plan without new reports changed grants: %q", formatGrants(secondPlan))
			}
		})
	}
}

// A single slot rotates between edges, but moves only after its holder has released it.
func TestSingleSlotRotates(t *testing.T) {
	t.Parallel()
	var p Pool
	// The arguments are ResetShare(session, held, wanted), Plan(limit, now, version, related) and
	// RecordReport(session, held, wanted, version of the last grant applied).
	p.ResetShare(1, 0, 1)
	p.ResetShare(2, 0, 1)
	p.Plan(1, rotationStart, 1, Related{})
	p.RecordReport(1, 1, 1, 1)
	_, nextRotationAt := p.Plan(1, rotationStart, 2, Related{})
	if nextRotationAt.Sub(rotationStart) != RotationInterval {
		t.Fatalf("next rotation after %v, want %v", nextRotationAt.Sub(rotationStart), RotationInterval)
	}
	if grants, _ := p.Plan(1, nextRotationAt, 3, Related{}); formatGrants(grants) != "1:0 " {
		t.Fatalf("grants at the next rotation = %q, want %q", formatGrants(grants), "1:0 ")
	}
	p.RecordReport(1, 1, 1, 3) // its call is still running
	if grants, _ := p.Plan(1, nextRotationAt, 4, Related{}); len(grants) > 0 {
		t.Fatalf("grants before the slot was released = %q, want none", formatGrants(grants))
	}
	p.RecordReport(1, 0, 1, 3)
	if grants, _ := p.Plan(1, nextRotationAt, 5, Related{}); formatGrants(grants) != "2:1 " {
		t.Fatalf("grants after the slot was released = %q, want %q", formatGrants(grants), "2:1 ")
	}
}

// simulation models a leader and its edges. Messages between them may be delayed, or lost with their
// connection.
type simulation struct {
	*rand.Rand
	limit            uint32
	pool             *Pool
	lastGrantVersion uint64
	now              time.Time
	edges            []*edge
}

type edge struct {
	session                 uint64
	grantedSlots, usedSlots uint32
	queuedCalls             uint32
	appliedVersion          uint64
	hasReported             bool // the leader has its initial report, or the edge is new and holds no slots
	toLeader, fromLeader    []message
	startedCalls            int
}

// message is either a report from an edge (held, wanted) or a grant from the leader (granted).
type message struct {
	held, wanted, granted uint32
	version               uint64 // in a report, the version of the last grant applied
	isInitial             bool
}

func (e *edge) newReport(initial bool) message {
	return message{
		held:      max(e.grantedSlots, e.usedSlots),
		wanted:    e.queuedCalls + e.usedSlots,
		version:   e.appliedVersion,
		isInitial: initial,
	}
}

// sendReport sends a follow-up report, provided that the edge's initial report is on its way or is no longer
// needed.
func (e *edge) sendReport() {
	if len(e.toLeader) > 0 || e.hasReported {
		e.toLeader = append(e.toLeader, e.newReport(false))
	}
}

// reconnect simulates a new connection. All messages in flight are lost.
func (e *edge) reconnect() {
	e.appliedVersion = 0
	e.toLeader, e.fromLeader = []message{e.newReport(true)}, nil
}

func (sim *simulation) plan() {
	if slices.ContainsFunc(sim.edges, func(e *edge) bool { return !e.hasReported }) {
		return // an edge that has not reported may hold slots
	}
	sim.lastGrantVersion++
	grants, _ := sim.pool.Plan(sim.limit, sim.now, sim.lastGrantVersion, Related{})
	for _, grant := range grants {
		for _, e := range sim.edges {
			// A grant to an edge that is reconnecting goes to its closed connection, and is lost.
			if e.session == grant.Session && !(len(e.toLeader) > 0 && e.toLeader[0].isInitial) {
				e.fromLeader = append(e.fromLeader, message{granted: grant.Slots, version: sim.lastGrantVersion})
			}
		}
	}
}

func (sim *simulation) deliverReport(e *edge) {
	m := e.toLeader[0]
	e.toLeader = e.toLeader[1:]
	if m.isInitial {
		e.hasReported = true
		sim.pool.ResetShare(e.session, m.held, m.wanted)
	} else {
		sim.pool.RecordReport(e.session, m.held, m.wanted, m.version)
	}
	sim.plan()
}

func (e *edge) applyGrant() {
	m := e.fromLeader[0]
	e.fromLeader = e.fromLeader[1:]
	e.grantedSlots = m.granted
	e.appliedVersion = m.version
	e.sendReport()
}

func (e *edge) tryStartCall() {
	if e.queuedCalls > 0 && e.usedSlots < e.grantedSlots {
		e.queuedCalls--
		e.usedSlots++
		e.startedCalls++
	}
}

func (sim *simulation) randomStep() {
	e := sim.edges[sim.IntN(len(sim.edges))]
	switch sim.IntN(40) {
	case 0:
		e.reconnect()
	case 1: // leader change
		sim.pool = &Pool{}
		for _, e := range sim.edges {
			e.hasReported = false
			e.reconnect()
		}
	case 2: // the edge is killed and replaced
		sim.pool.RemoveSession(e.session)
		*e = edge{session: e.session + 1000, hasReported: true}
		sim.plan()
	case 3:
		sim.now = sim.now.Add(RotationInterval)
		sim.plan()
	case 4, 5, 6, 7:
		e.queuedCalls += uint32(sim.IntN(4))
		e.sendReport()
	case 8, 9, 10, 11, 12, 13:
		if e.usedSlots > 0 {
			e.usedSlots--
			if e.usedSlots >= e.grantedSlots {
				e.sendReport()
			}
		}
	default:
		if len(e.toLeader) > 0 && sim.IntN(2) == 0 {
			sim.deliverReport(e)
		} else if len(e.fromLeader) > 0 {
			e.applyGrant()
		}
	}
	e.tryStartCall()
}

func TestLimitHoldsAndSlotsAreFullyUsed(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		sim := &simulation{Rand: rand.New(rand.NewPCG(seed, 0)), pool: &Pool{}, now: rotationStart}
		sim.limit = uint32(1 + sim.IntN(12))
		for i := range 1 + sim.IntN(4) {
			sim.edges = append(sim.edges, &edge{session: uint64(i + 1), hasReported: true})
		}
		for range 2000 {
			sim.randomStep()
			used := uint32(0)
			for _, e := range sim.edges {
				used += e.usedSlots
			}
			if used > sim.limit {
				t.Fatalf("seed %d: %d concurrent calls, want at most %d", seed, used, sim.limit)
			}
		}
		sim.checkFairnessUnderLoad(t, seed)
	}
}

// checkFairnessUnderLoad gives every edge more calls than there are slots and delivers all messages, and
// checks that each edge gets its fair share.
func (sim *simulation) checkFairnessUnderLoad(t *testing.T, seed uint64) {
	t.Helper()
	for _, e := range sim.edges {
		e.startedCalls = 0
	}
	for range 40 {
		sim.now = sim.now.Add(RotationInterval)
		for _, e := range sim.edges {
			e.queuedCalls = sim.limit * 2
			e.usedSlots = 0
			e.sendReport()
		}
		for madeProgress := true; madeProgress; {
			madeProgress = false
			for _, e := range sim.edges {
				for ; len(e.toLeader) > 0; madeProgress = true {
					sim.deliverReport(e)
				}
				for ; len(e.fromLeader) > 0; madeProgress = true {
					e.applyGrant()
				}
			}
		}
		used := uint32(0)
		for _, e := range sim.edges {
			for e.queuedCalls > 0 && e.usedSlots < e.grantedSlots {
				e.tryStartCall()
			}
			used += e.usedSlots
		}
		if used > sim.limit {
			t.Fatalf("seed %d: %d concurrent calls under load, want at most %d", seed, used, sim.limit)
		}
	}
	// It may take two rotations until every edge has its share, so the minimum counts only 38 of the 40.
	edgeCount, evenShare := len(sim.edges), int(sim.limit)/len(sim.edges)
	minCalls, maxCalls := 38*evenShare, 40*(evenShare+1)
	if evenShare == 0 {
		minCalls, maxCalls = 38*int(sim.limit)/edgeCount-edgeCount, 40*int(sim.limit)/edgeCount+edgeCount
	}
	for _, e := range sim.edges {
		if e.startedCalls < minCalls || e.startedCalls > maxCalls {
			t.Errorf("seed %d: of %d slots, one of %d edges had %d calls in 40 rotations, want %d to %d",
				seed, sim.limit, edgeCount, e.startedCalls, minCalls, maxCalls)
		}
	}
}
