package scale_test

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// trace describes a simulated load: the arrival rate and duration of calls over time.
type trace struct {
	name         string
	seconds      float64
	rate         func(at float64) float64 // calls or batches in a second
	maxRate      float64
	batchSize    int
	meanSeconds  func(at float64) float64
	spread       float64 // sigma of log-normal call durations; 0 for exponential
	startSeconds float64 // seconds until a replica is ready
}

const (
	slotsPerReplica   = 10 // calls that a replica runs at one time
	targetConcurrency = 7  // calls per replica that both algorithms aim for
)

func constant(x float64) func(float64) float64 { return func(float64) float64 { return x } }

// plateau returns a function of time that is high from minute 2 to minute 12, and low otherwise.
func plateau(low, high float64) func(float64) float64 {
	return func(at float64) float64 {
		if at >= 120 && at < 720 {
			return high
		}
		return low
	}
}

var traces = []trace{
	{name: "tenfold", seconds: 1200, rate: plateau(50, 500), maxRate: 500, meanSeconds: constant(0.2), startSeconds: 2},
	{
		name: "more-by-half", seconds: 1200, rate: plateau(500, 800), maxRate: 800, meanSeconds: constant(0.2),
		startSeconds: 2,
	},
	{
		name: "tenfold-slow-start", seconds: 1200, rate: plateau(50, 500), maxRate: 500, meanSeconds: constant(0.2),
		startSeconds: 20,
	},
	{name: "peaks", seconds: 1200, rate: func(at float64) float64 {
		if math.Mod(at, 60) < 10 {
			return 600
		}
		return 100
	}, maxRate: 600, meanSeconds: constant(0.2), startSeconds: 2},
	{name: "sine", seconds: 3600, rate: func(at float64) float64 {
		return 300 + 250*math.Sin(2*math.Pi*at/1200)
	}, maxRate: 550, meanSeconds: constant(0.2), startSeconds: 2},
	{name: "constant", seconds: 3600, rate: constant(350), maxRate: 350, meanSeconds: constant(0.2), startSeconds: 2},
	{
		name: "batches", seconds: 3600, rate: constant(35), maxRate: 35, batchSize: 10, meanSeconds: constant(0.2),
		startSeconds: 2,
	},
	{name: "small", seconds: 3600, rate: constant(30), maxRate: 30, meanSeconds: constant(0.2), startSeconds: 2},
	{
		name: "uneven-times", seconds: 3600, rate: constant(350), maxRate: 350, meanSeconds: constant(0.2), spread: 1.5,
		startSeconds: 2,
	},
	{
		name: "slower-calls", seconds: 1200, rate: constant(200), maxRate: 200, meanSeconds: plateau(0.2, 0.8),
		startSeconds: 2,
	},
	{name: "long-calls", seconds: 1800, rate: plateau(1, 5), maxRate: 5, meanSeconds: constant(20), startSeconds: 2},
}

// outcome is the result of one algorithm on one trace. reversals counts switches between scaling up and
// scaling down.
type outcome struct {
	podSeconds             float64
	calls, waited          int
	reversals, maxReplicas int
}

// simState is what an algorithm may observe. busy is the total call-seconds on replicas; busyAndWaiting adds
// the time that calls spent waiting.
type simState struct {
	at                   float64
	requested, ready     int
	begun                int
	open, waiting        int
	busy, busyAndWaiting float64
}

// algorithm returns the number of replicas to request.
type algorithm func(simState) int

// simulate runs a trace in virtual time. The calls depend on the seed alone.
func simulate(t trace, seed uint64, interval float64, decide algorithm) outcome {
	random := rand.New(rand.NewPCG(seed, 1))
	var o outcome
	s := simState{
		requested: max(1, int(math.Ceil(t.rate(0)*float64(max(t.batchSize, 1))*t.meanSeconds(0)/targetConcurrency))),
	}
	s.ready = s.requested
	var starting []float64 // times at which starting replicas become ready
	var ends timeHeap
	var waiting []call
	direction := 0

	arrival := func(from float64) float64 {
		for {
			from += random.ExpFloat64() / t.maxRate
			if random.Float64()*t.maxRate < t.rate(from) {
				return from
			}
		}
	}
	advance := func(to float64) {
		d := to - s.at
		s.busy += d * float64(s.open)
		s.busyAndWaiting += d * float64(s.open+len(waiting))
		// Replicas that are still draining count too.
		o.podSeconds += d * float64(max(s.requested, (s.open+slotsPerReplica-1)/slotsPerReplica))
		s.at = to
	}
	begin := func() {
		for len(waiting) > 0 && s.open < s.ready*slotsPerReplica {
			if s.at-waiting[0].at > 0.01 {
				o.waited++
			}
			heap.Push(&ends, s.at+waiting[0].duration)
			waiting = waiting[1:]
			s.open++
			s.begun++
		}
	}
	next, nextDecision := arrival(0), interval
	for {
		at := min(next, nextDecision)
		if len(ends) > 0 {
			at = min(at, ends[0])
		}
		if len(starting) > 0 {
			at = min(at, starting[0])
		}
		if at > t.seconds {
			advance(t.seconds)
			o.waited += len(waiting)
			return o
		}
		advance(at)
		switch {
		case len(ends) > 0 && at == ends[0]:
			heap.Pop(&ends)
			s.open--
		case len(starting) > 0 && at == starting[0]:
			starting = starting[1:]
			s.ready++
		case at == next:
			for range max(t.batchSize, 1) {
				takes := random.ExpFloat64() * t.meanSeconds(at)
				if t.spread > 0 {
					takes = t.meanSeconds(at) * math.Exp(t.spread*random.NormFloat64()-t.spread*t.spread/2)
				}
				waiting = append(waiting, call{at, takes})
				o.calls++
			}
			next = arrival(at)
		default:
			nextDecision += interval
			s.waiting = len(waiting)
			n := max(decide(s), 1)
			for range n - s.requested {
				starting = append(starting, at+t.startSeconds)
			}
			if n < s.requested {
				unready := min(s.requested-n, len(starting))
				starting = starting[:len(starting)-unready]
				s.ready -= s.requested - n - unready
			}
			if now := sign(n - s.requested); now != 0 {
				if direction != 0 && now != direction {
					o.reversals++
				}
				direction = now
			}
			s.requested = n
			o.maxReplicas = max(o.maxReplicas, n)
		}
		begin()
	}
}

func sign(n int) int {
	switch {
	case n > 0:
		return 1
	case n < 0:
		return -1
	}
	return 0
}

type call struct{ at, duration float64 }

type timeHeap []float64

func (t timeHeap) Len() int           { return len(t) }
func (t timeHeap) Less(i, j int) bool { return t[i] < t[j] }
func (t timeHeap) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t *timeHeap) Push(x any)        { *t = append(*t, x.(float64)) }
func (t *timeHeap) Pop() any {
	last := (*t)[len(*t)-1]
	*t = (*t)[:len(*t)-1]
	return last
}

// ourAlgorithm uses the scaler's real code.
func ourAlgorithm() algorithm {
	spec, _ := function.Parse("f", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":7}}`})
	var history scale.History
	return func(s simState) int {
		now := noon.Add(time.Duration(s.at * float64(time.Second)))
		d := history.Decide(scale.Input{
			Now: now, Scale: spec.Scale, CurrentReplicas: s.requested, MinReplicas: 1,
			Counts: scale.Counts{
				SyncCalls: scale.CallCounters{Started: uint64(s.begun), InProgress: s.open, BusyTime: time.Duration(s.busy * float64(time.Second))},
				Pending:   s.waiting,
			},
		})
		if d.Replicas != s.requested {
			history.RecordChange(now, s.requested, d.Replicas, d.Reason)
		}
		return d.Replicas
	}
}

// knativeAlgorithm is Knative's autoscaler with its defaults: a 60 s average, and a 6 s panic average that
// takes over when it asks for twice the replicas. Both include waiting calls.
func knativeAlgorithm() algorithm {
	var seen []float64 // samples of busyAndWaiting, every two seconds
	panicUntil := -1.0
	return func(s simState) int {
		average := func(window float64) int {
			from := max(len(seen)-int(window/2), 0)
			then := 0.0
			if len(seen) > 0 {
				then = seen[from]
			}
			covered := min(window, s.at)
			return int(math.Ceil((s.busyAndWaiting - then) / covered / targetConcurrency))
		}
		if len(seen) == 0 {
			seen = append(seen, 0)
		}
		ready := max(s.ready, 1)
		stable, fast := average(60), average(6)
		seen = append(seen, s.busyAndWaiting)
		if float64(fast)/float64(ready) >= 2 {
			panicUntil = s.at + 60
		}
		bound := func(n int) int { return min(max(n, ready/2), 1000*ready) }
		if s.at < panicUntil {
			return max(s.requested, bound(stable), bound(fast))
		}
		return bound(stable)
	}
}
