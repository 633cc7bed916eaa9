package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// A start may take twice its usual time, and at least startSlack more. The first start may take firstStart.
	startSlack = 4 * time.Second
	firstStart = 10 * time.Second
	// Calls may stand still for stillFor, or for callbackWithin behind calls that wait for their callback.
	stillFor       = 10 * time.Second
	callbackWithin = 5 * time.Minute
)

// Function is what all edges and the queue know of a function. A zero time means "not", or "never".
type Function struct {
	Name     string
	Problems string // of its annotations
	Crash    string // what is said of a replica that has crashed, and is not ready again
	Obstacle string // what else keeps replicas from taking calls

	StartingSince time.Time     // the function should be awake, and no replica takes calls
	UsualStart    time.Duration // 0: no start was seen
	ReadySince    time.Time
	StartSeen     bool // else the function may have been ready long before ReadySince

	Calls Calls

	ParkedSince time.Time // callers wait for a replica, and none of them has gone on
	DueSince    time.Time // of the oldest async call that waits
	Running     uint64    // async calls
	Awaiting    uint64    // async calls that wait for their callback
	Dead        uint64
}

var ofFunction = []func(*Function, time.Time) (Trouble, bool){crashing, broken, failing, slowStart, stuck, deadLetters}

func (f *Function) readLogs() string {
	return fmt.Sprintf("`slimfaas logs %s` shows what the function has printed.", f.Name)
}

func crashing(f *Function, _ time.Time) (Trouble, bool) {
	if f.Crash == "" {
		return Trouble{}, false
	}
	t := Trouble{
		Kind: Crashing, Tone: Bad, Text: f.Name + " crashes.",
		Why: quoting("A replica failed: ", f.Crash), Do: f.readLogs(),
	}
	if !f.ReadySince.IsZero() {
		t.Tone, t.Text = Warn, "A replica of "+f.Name+" crashes."
	}
	return t, true
}

func broken(f *Function, _ time.Time) (Trouble, bool) {
	if f.Problems == "" {
		return Trouble{}, false
	}
	return Trouble{
		Kind: Broken, Tone: Bad, Text: f.Name + " has a mistake in its annotations.", Why: quoting("", f.Problems),
		Do: fmt.Sprintf("Correct the annotations. `slimfaas explain %s` lists all mistakes.", f.Name),
	}, true
}

func slowStart(f *Function, now time.Time) (Trouble, bool) {
	limit := firstStart
	if f.UsualStart > 0 {
		limit = f.UsualStart + max(f.UsualStart, startSlack)
	}
	if f.Crash != "" || f.Problems != "" || !over(f.StartingSince, limit, now) {
		return Trouble{}, false
	}
	t := Trouble{
		Kind: SlowStart, Tone: Warn, Text: f.Name + " takes long to start.",
		Why: fmt.Sprintf("No replica is ready after %s.", lasting(limit)),
		Do:  fmt.Sprintf("`slimfaas explain %s` says what is awaited. %s", f.Name, f.readLogs()),
	}
	if f.UsualStart > 0 {
		t.Text = f.Name + " takes longer than usual to start."
		t.Why += fmt.Sprintf(" A start usually takes %s.", lasting(f.UsualStart))
	}
	if !f.ParkedSince.IsZero() {
		t.Tone, t.Why = Bad, "Callers wait. "+t.Why
	}
	t.Why += quoting(" What is known: ", f.Obstacle)
	return t, true
}

// stuck leaves calls that wait for a start to the troubles of starts. A long queue that moves is no trouble.
func stuck(f *Function, now time.Time) (Trouble, bool) {
	if !f.StartingSince.IsZero() || f.Problems != "" {
		return Trouble{}, false
	}
	limit := max(stillFor, 2*f.Calls.AttemptTakes)
	if f.Awaiting > 0 {
		limit = max(limit, callbackWithin)
	}
	t := Trouble{Kind: Stuck, Tone: Warn}
	switch {
	case !f.ParkedSince.IsZero() && over(latest(f.ParkedSince, f.ReadySince), stillFor, now):
		t.Tone, t.Why = Bad, fmt.Sprintf("No caller who waits has got a replica for %s.", lasting(stillFor))
	case !f.DueSince.IsZero() && over(latest(f.DueSince, f.ReadySince, f.Calls.Attempted), limit, now):
		t.Why = fmt.Sprintf("No async call has ended for %s.", lasting(limit))
	default:
		return Trouble{}, false
	}
	var cause string
	switch {
	case f.ReadySince.IsZero():
		cause = " Nobody starts a replica."
	case t.Tone == Warn && f.Awaiting > 0:
		cause = " Earlier calls wait for their callbacks."
	case t.Tone == Warn && f.Running == 0:
		cause = " No edge delivers the calls."
	default:
		cause = " Earlier calls hold all places."
	}
	t.Text = "Calls of " + f.Name + " wait and do not move."
	t.Why += cmp.Or(quoting(" What is known: ", f.Obstacle), cause)
	t.Do = fmt.Sprintf("`slimfaas explain %[1]s` says what runs. "+
		"`slimfaas restart %[1]s` replaces replicas that hang.", f.Name)
	return t, true
}

func deadLetters(f *Function, _ time.Time) (Trouble, bool) {
	if f.Dead == 0 {
		return Trouble{}, false
	}
	calls := "calls"
	if f.Dead == 1 {
		calls = "call"
	}
	return Trouble{
		Kind: DeadLetters, Tone: Warn, calls: f.Dead,
		Text: fmt.Sprintf("%d %s of %s failed for good.", f.Dead, calls, f.Name),
		Why:  fmt.Sprintf("The queue keeps the %s.", calls),
		Do: fmt.Sprintf("`slimfaas dead-letters list %[1]s` says why. "+
			"`slimfaas dead-letters redrive %[1]s` sends the %[2]s again.", f.Name, calls),
	}, true
}

// over says whether something has lasted for longer than the limit.
func over(since time.Time, limit time.Duration, now time.Time) bool {
	return !since.IsZero() && now.Sub(since) > limit
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
