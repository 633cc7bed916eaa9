package dashboard

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// askEvery is the time between two questions to the queue, and askWithin is how long it may take to answer.
	askEvery  = 500 * time.Millisecond
	askWithin = 2 * time.Second
	// recentFor is how long an answer of the queue counts.
	recentFor = askEvery + 2*askWithin
)

// Collector puts together what this edge knows. Fill the fields, then give Collect to a Feed.
type Collector struct {
	Edge, Version string
	Began         time.Time // when this edge did
	Functions     *replica.Set
	Synced        func() bool
	// Digest names the leading scaler.
	Digest func() *wire.TableDigest
	// Others are the incarnations of the other edges.
	Others func() []string
	// Hear hands the reports of edges to handle until stop, and AskLoads asks the other edges for full ones.
	Hear     func(handle func(*wire.LoadReport)) (stop func())
	AskLoads func()
	// Typical is what starts of a function take; 0: nobody knows.
	Typical func(*replica.Function) time.Duration
	// Demand and Cluster ask the queue. The demand is to have the dead calls, and how long others have waited.
	Demand  func(context.Context) (*wire.DemandReport, error)
	Cluster func(context.Context) (*wire.ClusterResponse, error)

	counted time.Time // when calls that have ended were last counted here
	ended   map[string]*course

	neighbors neighbors

	mu      sync.Mutex // guards the fields below, which Ask writes
	askedAt time.Time  // when the last request to the queue ended
	async   map[string]waiting
	queue   string
	nodes   int
	// answer is the last one of the queue's leader, and answered is its time.
	answer   *wire.DemandReport
	answered time.Time
}

// waiting are the async calls of a function.
type waiting struct {
	queued, dead      uint64
	running, awaiting uint64
	since             time.Time // when the oldest that is due began to wait; zero: none is
}

// Collect takes a snapshot of everything. Only one goroutine may call Collect.
func (l *Collector) Collect(now time.Time) Snapshot {
	l.mu.Lock()
	async, system := l.async, System{Queue: l.queue, Nodes: l.nodes, Asked: now.Sub(l.askedAt) < recentFor}
	answer := l.answer
	if system.Queue == "" || now.Sub(l.answered) > recentFor {
		answer = nil
	}
	l.mu.Unlock()
	if !system.Asked { // what earlier viewers were told is old
		async = nil
	}
	others := l.Others()
	system.Edge, system.Version, system.Edges = l.Edge, l.Version, len(others)+1
	system.Scaler, system.Synced = l.Digest().GetLeader(), l.Synced()
	all := l.Functions.All()
	l.count(all, now)
	p := Snapshot{Now: now.UnixMilli(), System: system, Functions: make([]Function, 0, len(all))}
	facts := l.facts(system, answer, now)
	facts.Functions = make([]health.Function, 0, len(all))
	for _, f := range all {
		row := Describe(f)
		work := l.work(f, now)
		l.neighbors.add(&work, now, others, row.Name)
		row.InFlight, row.Parked = work.inFlight, work.parked
		row.Calls, row.Errors = tenths(work.calls), tenths(work.errors)
		w := async[row.Name]
		row.Queued, row.Dead, row.WaitsSince = w.queued, w.dead, milliseconds(w.since)
		switch {
		case row.State == Starting:
			row.Takes = l.Typical(f).Round(100 * time.Millisecond).Milliseconds()
		case row.State == Ready && row.Idle && !work.partly &&
			work.inFlight+work.parked == 0 && row.Calls == 0 && row.Queued == 0:
			row.SleepsAt = milliseconds(sleeps(f, work.last, now))
		}
		p.Functions = append(p.Functions, row)
		facts.Functions = append(facts.Functions, factsOf(f, &work, w, answer != nil))
	}
	p.judge(facts, now)
	return p
}

// Ask the queue and the other edges again and again, until ctx ends. Call it while somebody looks.
func (l *Collector) Ask(ctx context.Context) {
	l.neighbors.forget()
	defer l.Hear(func(m *wire.LoadReport) { l.neighbors.heard(time.Now(), m) })()
	for {
		if l.neighbors.missing(l.Others()) {
			l.AskLoads()
		}
		l.ask(ctx)
		if !notify.Pause(ctx, askEvery) {
			return
		}
	}
}

func (l *Collector) ask(looking context.Context) {
	ctx, cancel := context.WithTimeout(looking, askWithin)
	defer cancel()
	cluster, err := l.Cluster(ctx)
	if err != nil {
		cluster = &wire.ClusterResponse{}
	}
	var demand *wire.DemandReport
	if cluster.GetLeader() != "" {
		demand, err = l.Demand(ctx)
	}
	if looking.Err() != nil { // the last viewer has left, which says nothing of the queue
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.askedAt, l.queue = time.Now(), cluster.GetLeader()
	if n := len(cluster.GetMembers()); n > 0 {
		l.nodes = n
	}
	if err == nil && demand != nil { // calls stay where they are while nobody can be asked
		l.async = tell(demand, l.async, l.askedAt)
		l.answer, l.answered = demand, l.askedAt
	}
}

// tell what an answer of the queue says, after the one before.
func tell(demand *wire.DemandReport, before map[string]waiting, now time.Time) map[string]waiting {
	const same = 2 * time.Second // two answers about one call differ by their time on the way
	all := make(map[string]waiting, len(demand.GetFunctions()))
	for _, d := range demand.GetFunctions() {
		w := waiting{queued: d.GetQueued() + d.GetWaiting(), dead: d.GetDead()}
		w.running, w.awaiting = d.GetRunning(), d.GetAwaiting()
		if ms := d.GetOldestMs(); ms > 0 {
			w.since = now.Add(-time.Duration(ms) * time.Millisecond)
			if old := before[d.GetFunction()].since; w.since.Sub(old).Abs() < same {
				w.since = old
			}
		}
		all[d.GetFunction()] = w
	}
	return all
}

// Describe a function by its record: its state, why, and its replicas.
func Describe(f *replica.Function) Function {
	record := f.Record()
	row := Function{Name: f.Name(), Wanted: record.GetWanted(), Why: record.GetReason(), Paused: f.Paused()}
	var coming, draining int
	crashes := slices.ContainsFunc(record.GetObstacles(), replica.Crashes)
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_READY:
			row.Running++
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			draining++
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			coming++
			crashes = crashes || replica.Crashes(r.GetDetail())
		}
	}
	switch {
	case len(record.GetProblems()) > 0:
		row.State, row.Why = Broken, strings.Join(record.GetProblems(), "; ")
	case row.Running > 0:
		row.State = Ready
	case crashes:
		row.State = Crashing
	case row.Wanted > 0 || coming > 0:
		row.State = Starting
	case draining > 0:
		row.State = Draining
	default:
		row.State = Asleep
	}
	if row.State == Crashing || row.State == Starting {
		if details := obstacles(record); len(details) > 0 {
			row.Why = details[0]
		}
	}
	row.Idle = isIdle(record) && row.Why == record.GetReason()
	return row
}

// isIdle reports whether only the idle time keeps a function awake. Scalers of release 175a176 send no field for
// this fact, but always the sentence below. Newer scalers may reword the sentence.
func isIdle(record *wire.FunctionRecord) bool {
	return record.GetIdle() || record.GetReason() == "it was active within its idle time"
}

// sleeps is when the function is without replicas if nobody calls it; the zero time: nobody knows.
func sleeps(f *replica.Function, last, now time.Time) time.Time {
	if last.IsZero() || f.Spec().ReplicasMin > 0 {
		return time.Time{}
	}
	at := last.Add(f.Spec().IdleTimeout(now)).Round(time.Second)
	if at.Before(now) {
		return time.Time{}
	}
	return at
}

// work of a function on this edge.
func (l *Collector) work(f *replica.Function, now time.Time) (s sum) {
	figures := f.Load().Figures()
	s.inFlight, s.parked = figures.InFlight+figures.Deliveries, figures.Parked
	s.outcomes, s.parkedSince = f.Outcomes.Read(now), f.Load().ParkedSince()
	if c := l.ended[f.Name()]; c != nil {
		s.calls, s.errors = c.rate()
	}
	if since, ok := f.Load().Resting(); ok {
		s.last = now.Add(-since)
	}
	return s
}

// count the calls that have ended, if it is time to do so again.
func (l *Collector) count(all []*replica.Function, now time.Time) {
	switch age := now.Sub(l.counted); {
	case age < countEvery:
		return
	case age > counts*countEvery: // nobody has looked for a while
		l.ended = make(map[string]*course, len(all))
	}
	l.counted = now
	for _, f := range all {
		n, failed := f.Calls.Ended()
		c := l.ended[f.Name()]
		if c == nil {
			c = &course{}
			l.ended[f.Name()] = c
		}
		c.add(reading{at: time.Duration(now.UnixNano()), ended: n, failed: failed})
	}
}

// tenths rounds to one decimal.
func tenths(n float64) float64 { return math.Round(n*10) / 10 }
