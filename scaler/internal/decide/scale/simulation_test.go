package scale_test

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// trace is a load: how many calls a second arrive, and how long they take.
type trace struct {
	name    string
	seconds float64
	rate    func(at float64) float64 // calls or batches in a second
	highest float64                  // of rate
	batch   int
	mean    func(at float64) float64
	spread  float64 // sigma of a log-normal time of a call; 0: the time is exponential
	start   float64 // seconds until a replica is ready
}

const (
	places = 10 // calls that a replica runs at one time
	aim    = 7  // calls that each rule wants on a replica
)

func constant(x float64) func(float64) float64 { return func(float64) float64 { return x } }

// between is high from two minutes on, for ten minutes.
func between(low, high float64) func(float64) float64 {
	return func(at float64) float64 {
		if at >= 120 && at < 720 {
			return high
		}
		return low
	}
}

var traces = []trace{
	{name: "tenfold", seconds: 1200, rate: between(50, 500), highest: 500, mean: constant(0.2), start: 2},
	{name: "more-by-half", seconds: 1200, rate: between(500, 800), highest: 800, mean: constant(0.2), start: 2},
	{name: "tenfold-slow-start", seconds: 1200, rate: between(50, 500), highest: 500, mean: constant(0.2), start: 20},
	{name: "peaks", seconds: 1200, rate: func(at float64) float64 {
		if math.Mod(at, 60) < 10 {
			return 600
		}
		return 100
	}, highest: 600, mean: constant(0.2), start: 2},
	{name: "sine", seconds: 3600, rate: func(at float64) float64 {
		return 300 + 250*math.Sin(2*math.Pi*at/1200)
	}, highest: 550, mean: constant(0.2), start: 2},
	{name: "constant", seconds: 3600, rate: constant(350), highest: 350, mean: constant(0.2), start: 2},
	{name: "batches", seconds: 3600, rate: constant(35), highest: 35, batch: 10, mean: constant(0.2), start: 2},
	{name: "small", seconds: 3600, rate: constant(30), highest: 30, mean: constant(0.2), start: 2},
	{name: "uneven-times", seconds: 3600, rate: constant(350), highest: 350, mean: constant(0.2), spread: 1.5, start: 2},
	{name: "slower-calls", seconds: 1200, rate: constant(200), highest: 200, mean: between(0.2, 0.8), start: 2},
	{name: "long-calls", seconds: 1800, rate: between(1, 5), highest: 5, mean: constant(20), start: 2},
}

// outcome is what one rule made of one trace.
type outcome struct {
	podSeconds    float64
	calls, waited int
	turns, most   int
}

// state is what a rule may look at. busy and wanted are call-seconds: with a replica, and waiting ones included.
type state struct {
	at              float64
	asked, ready    int
	begun           int
	open, waiting   int
	busy, andWaited float64
}

// rule says how many replicas to ask for.
type rule func(state) int

// simulate runs a trace in virtual time. The calls depend on the seed alone.
func simulate(t trace, seed uint64, every float64, decide rule) outcome {
	random := rand.New(rand.NewPCG(seed, 1))
	var o outcome
	s := state{asked: max(1, int(math.Ceil(t.rate(0)*float64(max(t.batch, 1))*t.mean(0)/aim)))}
	s.ready = s.asked
	var starting []float64 // when they are ready
	var ends times
	var waiting []call
	direction := 0

	arrival := func(from float64) float64 {
		for {
			from += random.ExpFloat64() / t.highest
			if random.Float64()*t.highest < t.rate(from) {
				return from
			}
		}
	}
	advance := func(to float64) {
		d := to - s.at
		s.busy += d * float64(s.open)
		s.andWaited += d * float64(s.open+len(waiting))
		o.podSeconds += d * float64(max(s.asked, (s.open+places-1)/places)) // one that drains is still there
		s.at = to
	}
	begin := func() {
		for len(waiting) > 0 && s.open < s.ready*places {
			if s.at-waiting[0].at > 0.01 {
				o.waited++
			}
			heap.Push(&ends, s.at+waiting[0].takes)
			waiting = waiting[1:]
			s.open++
			s.begun++
		}
	}
	next, look := arrival(0), every
	for {
		at := min(next, look)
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
			for range max(t.batch, 1) {
				takes := random.ExpFloat64() * t.mean(at)
				if t.spread > 0 {
					takes = t.mean(at) * math.Exp(t.spread*random.NormFloat64()-t.spread*t.spread/2)
				}
				waiting = append(waiting, call{at, takes})
				o.calls++
			}
			next = arrival(at)
		default:
			look += every
			s.waiting = len(waiting)
			n := max(decide(s), 1)
			for range n - s.asked {
				starting = append(starting, at+t.start)
			}
			if n < s.asked {
				unready := min(s.asked-n, len(starting))
				starting = starting[:len(starting)-unready]
				s.ready -= s.asked - n - unready
			}
			if now := sign(n - s.asked); now != 0 {
				if direction != 0 && now != direction {
					o.turns++
				}
				direction = now
			}
			s.asked = n
			o.most = max(o.most, n)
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

type call struct{ at, takes float64 }

type times []float64

func (t times) Len() int           { return len(t) }
func (t times) Less(i, j int) bool { return t[i] < t[j] }
func (t times) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t *times) Push(x any)        { *t = append(*t, x.(float64)) }
func (t *times) Pop() any {
	last := (*t)[len(*t)-1]
	*t = (*t)[:len(*t)-1]
	return last
}

// ours is the code that the scaler runs.
func ours() rule {
	spec, _ := function.Parse("f", map[string]string{"SlimFaas/Scale": `{"Target":{"Concurrency":7}}`})
	var history scale.History
	return func(s state) int {
		now := noon.Add(time.Duration(s.at * float64(time.Second)))
		d := history.Decide(scale.Input{
			Now: now, Scale: spec.Scale, Current: s.asked, Floor: 1,
			Counts: scale.Counts{
				Calls:   scale.Work{Begun: uint64(s.begun), Open: s.open, Busy: time.Duration(s.busy * float64(time.Second))},
				Pending: s.waiting,
			},
		})
		if d.Replicas != s.asked {
			history.RecordChange(now, s.asked, d.Replicas, d.Reason)
		}
		return d.Replicas
	}
}

// knative is the rule of Knative's autoscaler with its defaults: an average over a minute, and one over 6 s that takes over when it asks
// for twice the replicas. The averages contain the calls that wait.
func knative() rule {
	var seen []float64 // andWaited, every two seconds
	panicUntil := -1.0
	return func(s state) int {
		average := func(window float64) int {
			from := max(len(seen)-int(window/2), 0)
			then := 0.0
			if len(seen) > 0 {
				then = seen[from]
			}
			covered := min(window, s.at)
			return int(math.Ceil((s.andWaited - then) / covered / aim))
		}
		if len(seen) == 0 {
			seen = append(seen, 0)
		}
		ready := max(s.ready, 1)
		stable, fast := average(60), average(6)
		seen = append(seen, s.andWaited)
		if float64(fast)/float64(ready) >= 2 {
			panicUntil = s.at + 60
		}
		bound := func(n int) int { return min(max(n, ready/2), 1000*ready) }
		if s.at < panicUntil {
			return max(s.asked, bound(stable), bound(fast))
		}
		return bound(stable)
	}
}
