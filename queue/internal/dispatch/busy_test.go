package dispatch

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestABusyFunctionCostsNoTryForAnHour(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	def := function.Default()
	timeouts, statuses := function.Default(), function.Default()
	timeouts.Configuration.DefaultAsync.OwnTimeouts = true
	statuses.Configuration.DefaultAsync.HttpStatusRetries = []int{429, 500}
	for name, x := range map[string]struct {
		spec     *function.Specification
		status   uint32
		refused  time.Duration // so far
		attempts uint32
		outcome  raftcmd.Outcome
		wait     time.Duration // at most; an own pause is at most a quarter shorter
	}{
		"408":                     {&def, 408, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"423":                     {&def, 423, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"425":                     {&def, 425, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"429":                     {&def, 429, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"503":                     {&def, 503, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"also on the last try":    {&def, 503, 0, 4, raftcmd.OutcomePostponed, leastWait},
		"500 is no such word":     {&def, 500, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"the pauses grow":         {&def, 429, 7 * time.Second, 1, raftcmd.OutcomePostponed, 7 * time.Second},
		"to a minute":             {&def, 429, busyFor - 1, 1, raftcmd.OutcomePostponed, time.Minute},
		"then the tries begin":    {&def, 429, busyFor, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"and end":                 {&def, 429, busyFor + time.Minute, 4, raftcmd.OutcomeDead, 0},
		"own TimeoutRetries: 503": {&timeouts, 503, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"own TimeoutRetries: 429": {&timeouts, 429, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"own HttpStatusRetries":   {&statuses, 429, 0, 1, raftcmd.OutcomeRetry, 2 * time.Second},
		"without it":              {&statuses, 503, 0, 1, raftcmd.OutcomePostponed, leastWait},
		"of a function that left": {nil, 503, 0, 1, raftcmd.OutcomePostponed, leastWait},
	} {
		a := policy{id: raftcmd.ID{8: byte(len(name)), 15: 1}, spec: x.spec, attempts: x.attempts, refused: x.refused}
		f := decide(now, a, ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: x.status})
		wait := time.Duration(f.NextAttemptUnixMs-now) * time.Millisecond
		if x.outcome == raftcmd.OutcomeDead {
			wait = 0
		}
		least := x.wait
		if x.outcome == raftcmd.OutcomePostponed {
			least = x.wait * 3 / 4
		}
		if f.Outcome != x.outcome || wait > x.wait || wait < least-time.Millisecond || f.Status != x.status || f.Error == "" {
			t.Errorf("%s: %+v, after %s", name, f, wait)
		}
	}
}

func TestABusyFunctionIsAskedUntilTheMaximumAge(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	now, tries := int64(1_000_000), 0
	began, expire := now, now+60_000
	for f := (raftcmd.Finish{Outcome: raftcmd.OutcomePostponed}); f.Outcome == raftcmd.OutcomePostponed; tries++ {
		a := policy{spec: &spec, attempts: 1, expire: expire, refused: time.Duration(now-began) * time.Millisecond}
		f = decide(now, a, ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 429})
		if f.Outcome == raftcmd.OutcomePostponed {
			now = f.NextAttemptUnixMs
		}
	}
	if now < expire-200 || now > expire || tries > 40 {
		t.Errorf("asked %d times, the last time %d ms before the end", tries, expire-now)
	}
}

// worker is a replica that does so many calls at once and answers 429 to more.
type worker struct {
	takes int
	doing int
	later time.Duration // its Retry-After
	lets  time.Duration // for how long after an answer it still counts the call
	slow  time.Duration // how much longer than usual a message to it or back may take
}

// A thousand calls to functions that take few at once are done in the time that they need, and hardly any is refused.
func TestABusyFunctionGetsWhatItCanTake(t *testing.T) {
	t.Parallel()
	const calls, work, way = 1000, 50 * time.Millisecond, time.Millisecond
	for name, replicas := range map[string][]worker{
		"two at once":                   {{takes: 2}},
		"one at once":                   {{takes: 1}},
		"seven at once":                 {{takes: 7}},
		"with Retry-After":              {{takes: 2, later: time.Second}},
		"two replicas":                  {{takes: 2}, {takes: 3}},
		"that is free after the answer": {{takes: 2, lets: 500 * time.Microsecond}},
		"far away":                      {{takes: 2, slow: 10 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			var names []string
			workers := map[string]*worker{}
			places := 0
			for i := range replicas {
				names = append(names, fmt.Sprintf("f-%d", i))
				workers[names[i]] = &replicas[i]
				places += replicas[i].takes
			}
			spec := function.Default()
			w.functions["f"] = Function{Name: "f", Spec: &spec, Ready: names}
			w.assigner.setFunction(w.functions["f"], true, w.now)
			e := w.edge("edge-0", 100)
			var ids []raftcmd.ID
			for range calls {
				ids = append(ids, w.accept("f"))
			}
			type event struct {
				at time.Time
				do func()
			}
			var events []event
			after := func(d time.Duration, do func()) { events = append(events, event{w.now.Add(d), do}) }
			random := rand.New(rand.NewPCG(1, 2))
			trip := func(to *worker) time.Duration { return way + time.Duration(random.Float64()*float64(to.slow)) }
			began, refused, done := w.now, 0, 0
			for done < calls {
				w.propose()
				for _, g := range w.sent(e) {
					replica := workers[g.Replica]
					after(trip(replica), func() {
						if replica.doing == replica.takes {
							refused++
							after(trip(replica), func() { w.later(e, g, 429, replica.later) })
							return
						}
						replica.doing++
						after(work, func() {
							after(replica.lets, func() { replica.doing-- })
							after(trip(replica), func() { w.answer(e, g, 200); done++ })
						})
					})
				}
				next := w.assigner.next()
				first := -1
				for i, x := range events {
					if x.at.Before(next) {
						next, first = x.at, i
					}
				}
				if next.After(w.now) {
					w.now = next
				}
				e.seen = w.now
				if first >= 0 {
					x := events[first]
					events = append(events[:first], events[first+1:]...)
					x.do()
				}
				if w.now.Sub(began) > 10*time.Minute {
					t.Fatalf("%d of %d done after 10 minutes", done, calls)
				}
			}
			w.propose()
			took, alone := w.now.Sub(began), calls/time.Duration(places)*(work+2*way+replicas[0].slow)
			t.Logf("%s, %d refused; %s with callers who wait", took, refused, alone)
			if took > alone*115/100+replicas[0].later {
				t.Errorf("took %s, and callers who wait would need %s", took, alone)
			}
			if refused > calls/10 {
				t.Errorf("%d calls were refused", refused)
			}
			for _, id := range ids {
				if c := w.state(id); c.State != fsm.Succeeded || c.Attempts != 1 {
					t.Fatalf("call %+v", c)
				}
			}
			if n := len(w.assigner.refused); n != 0 {
				t.Errorf("%d calls are remembered as refused", n)
			}
		})
	}
}

// A function that does nothing but refuse is asked seldom, and its calls die in the end, one by one.
func TestAFunctionThatOnlyRefusesIsAskedSeldom(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	spec := function.Default()
	w.functions["f"] = Function{Name: "f", Spec: &spec, Ready: []string{"f-0"}}
	w.assigner.setFunction(w.functions["f"], true, w.now)
	e := w.edge("edge-0", 100)
	for range 50 {
		w.accept("f")
	}
	w.propose()
	asked := 0
	for began := w.now; w.now.Sub(began) < busyFor; {
		for _, g := range w.sent(e) {
			asked++
			w.later(e, g, 503, 0)
		}
		w.pass(time.Second, e)
	}
	counts := w.machine.CountersOf("f")
	if asked > 600 || counts.Dead > 0 {
		t.Errorf("asked %d times in an hour, %+v", asked, counts)
	}
	d := w.assigner.snapshot(w.now)[0]
	if d.GetAtOnce() != 1 || d.GetBusyStatus() != 503 || d.GetBusyAgoMs() > uint64(mostRest.Milliseconds()) {
		t.Errorf("demand %v", d)
	}
	for range 3600 {
		for _, g := range w.sent(e) {
			w.later(e, g, 503, 0)
		}
		w.pass(time.Second, e)
	}
	if counts := w.machine.CountersOf("f"); counts.Dead == 0 {
		t.Errorf("after two hours %+v", counts)
	}
	for range 60 { // then it is well again, and has its old number of calls soon
		for _, g := range w.sent(e) {
			w.answer(e, g, 200)
		}
		w.pass(time.Minute, e)
	}
	if counts := w.machine.CountersOf("f"); counts.Dead+counts.Succeeded != 50 {
		t.Errorf("in the end %+v", counts)
	}
}
