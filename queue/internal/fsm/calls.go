package fsm

import (
	"strings"
	"unicode/utf8"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxKeep bounds what is added to a clock, in milliseconds: a hundred years.
const maxKeep = 100 * 365 * 24 * 3600 * 1000

// maxErrorText is how much of an attempt's error is remembered, in bytes.
const maxErrorText = 500

func (a *application) accept(c raftcmd.Accept) Result {
	if a.known(c.ID) {
		return Result{Repeated: true, ID: c.ID}
	}
	if c.Function == "" {
		return Result{Code: Invalid, Detail: "function is empty"}
	}
	body, refusal := a.uploaded(c)
	if refusal != nil && !a.Known(c) { // a repeat under the same key needs no body
		return *refusal
	}
	if c.Key != "" {
		if known := a.useKey(c); known != nil {
			if known.Repeated && body != nil {
				a.dropUpload(body)
			}
			return *known
		}
	}
	a.Machine.seq++
	added := a.fresh()
	added.id, added.seq, added.function, added.enqueued, added.size = c.ID, a.seq, a.intern(c.Function), a.now, uint32(len(c.Payload))
	added.outside = c.Outside
	a.calls[c.ID] = added
	a.unfinished.push(added)
	added.function.counters.Accepted++
	payload := c.Payload
	if payload == nil {
		payload = []byte{} // nil would delete
	}
	a.put(BucketPayload, a.number(added.seq), payload)
	if c.PayloadAt != 0 {
		a.ops[len(a.ops)-1].Source = Source{Index: a.index, Offset: c.PayloadAt}
	}
	if c.ExpireUnixMs != 0 || c.KeepResultMs != 0 || body != nil {
		added.extras = &extras{expire: c.ExpireUnixMs, keepFor: c.KeepResultMs}
	}
	if body != nil {
		added.extras.body = &Body{Seq: body.seq, Parts: body.parts, Part: body.part, Size: body.size, Sum: c.Body.Sum}
		a.endUpload(body)
	}
	a.Machine.holdBytes(added)
	if c.NotBeforeUnixMs > a.now {
		added.nextAttempt = c.NotBeforeUnixMs
		a.move(added, Waiting)
	} else {
		a.move(added, Queued)
	}
	return Result{ID: c.ID}
}

func (a *application) grant(c raftcmd.Grant) Result {
	granted, ok := a.find(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if granted.state != Queued && granted.state != Waiting {
		return Result{Code: Conflict, Detail: "call is neither queued nor waiting"}
	}
	if !a.live(c.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	granted.attempt = &attempt{
		session: c.Session, fence: a.index, replica: c.Replica, from: granted.state, started: granted.started,
	}
	granted.attempts++
	granted.maxAttempts = c.MaxAttempts
	granted.started = a.now
	a.move(granted, Running)
	return Result{Index: a.index}
}

func (a *application) finish(c raftcmd.Finish) Result {
	tried, ok := a.find(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if tried.attempt == nil || tried.attempt.fence != c.Fence {
		return Result{Code: Stale, Detail: "the call has moved on"}
	}
	switch c.Outcome {
	case raftcmd.OutcomeReleased:
		if tried.state != Running {
			return Result{Code: Conflict, Detail: "a call that awaits its callback was sent"}
		}
		tried.attempts--
		tried.started = tried.attempt.started
		from := tried.attempt.from
		tried.attempt = nil
		a.move(tried, from)
		return Result{}
	case raftcmd.OutcomeAwaiting:
		if tried.state == Awaiting {
			return Result{Repeated: true}
		}
	case raftcmd.OutcomeSucceeded, raftcmd.OutcomeRetry, raftcmd.OutcomeDead, raftcmd.OutcomePostponed:
	default:
		return Result{Code: Invalid, Detail: "unknown outcome"}
	}

	tried.lastStatus = c.Status
	tried.lastError = clip(c.Error)
	if len(c.Answer) > 0 {
		a.keep(tried, c.Answer)
	}
	switch c.Outcome {
	case raftcmd.OutcomeAwaiting:
		tried.attempt.session = 0
		a.move(tried, Awaiting)
	case raftcmd.OutcomeRetry, raftcmd.OutcomePostponed:
		if c.Outcome == raftcmd.OutcomePostponed {
			tried.attempts--
		}
		a.dropAnswer(tried)
		tried.attempt = nil
		tried.nextAttempt = c.NextAttemptUnixMs
		a.move(tried, Waiting)
	case raftcmd.OutcomeSucceeded:
		a.end(tried, Succeeded)
	case raftcmd.OutcomeDead:
		a.end(tried, Dead)
	}
	return Result{}
}

func (a *application) cancel(c raftcmd.Cancel) Result {
	cancelled, ok := a.find(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if cancelled.state != Queued && cancelled.state != Waiting {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	a.end(cancelled, Cancelled)
	return Result{}
}

func (a *application) expire(c raftcmd.Bury) Result {
	expired, ok := a.find(c.ID)
	if !ok {
		return Result{Code: NotFound, Detail: "no such call"}
	}
	if expired.state != Queued && expired.state != Waiting {
		return Result{Code: Conflict, Detail: "call runs or has ended"}
	}
	expired.lastError = clip(c.Error)
	a.end(expired, Dead)
	return Result{}
}

// end finishes a call for good. A dead call keeps its payload and is a dead letter until forgotten.
func (a *application) end(c *call, state State) {
	c.attempt = nil
	c.nextAttempt = 0
	c.finished = a.now
	a.Machine.ended++
	c.ended = a.ended
	a.unfinished.remove(c)
	if state != Dead {
		a.removePayload(c)
	}
	if c.extras != nil && c.extras.answer != 0 {
		c.extras.keptUntil = a.now + int64(min(c.extras.keepFor, maxKeep))
	}
	a.Machine.place(c, state)
	a.move(c, state)
}

// place files an ended call under dead, kept or finished.
func (m *Machine) place(c *call, state State) {
	switch {
	case state == Dead:
		c.function.dead.push(c)
		m.dead++
	case c.extras != nil && c.extras.keptUntil != 0:
		m.kept.Push(c)
	default:
		m.finished.push(c)
	}
}

// keep stores the function's answer under a new sequence number, if the caller asked to keep the
// answer.
func (a *application) keep(c *call, answer []byte) {
	if c.extras == nil || c.extras.keepFor == 0 {
		return
	}
	a.dropAnswer(c)
	a.Machine.seq++
	c.extras.answer = a.seq
	a.put(BucketPayload, numberKey(a.seq), answer)
	a.Machine.holdAnswer(c, uint64(len(answer)))
}

func (a *application) dropAnswer(c *call) {
	if c.extras != nil && c.extras.answer != 0 {
		a.remove(BucketPayload, numberKey(c.extras.answer))
		a.Machine.releaseAnswer(c)
		c.extras.answer, c.extras.keptUntil = 0, 0
	}
}

// move changes the state of a call, and everything that counts states.
func (a *application) move(c *call, state State) {
	from := c.state
	c.state = state
	c.function.counters.count(from, state)
	a.Machine.holdCall(c, from, state)
	a.touch(c)
	a.changes = append(a.changes, Change{Call: c.export(), From: from})
}

// count updates the counters for a call that changes state. from is 0 for a new call.
func (n *Counters) count(from, to State) {
	switch from {
	case Queued:
		n.Queued--
	case Running:
		n.Running--
	case Awaiting:
		n.Awaiting--
	case Waiting:
		n.Waiting--
	}
	switch to {
	case Queued:
		n.Queued++
	case Running:
		n.Running++
	case Awaiting:
		n.Awaiting++
	case Waiting:
		n.Waiting++
	case Succeeded:
		n.Succeeded++
	case Dead:
		n.Dead++
	case Cancelled:
		n.Cancelled++
	}
}

func (c *call) export() Call {
	e := Call{
		ID: c.id, Seq: c.seq, Function: c.function.name, State: c.state, Attempts: c.attempts, MaxAttempts: c.maxAttempts,
		EnqueuedUnixMs: c.enqueued, StartedUnixMs: c.started, FinishedUnixMs: c.finished,
		LastStatus: c.lastStatus, LastError: c.lastError, Size: c.size, Ended: c.ended, Outside: c.outside,
	}
	if x := c.extras; x != nil {
		e.ExpireUnixMs, e.KeepResult, e.Answer, e.KeptUntilMs = x.expire, x.keepFor > 0, x.answer, x.keptUntil
		e.Body = x.body
	}
	if c.state == Waiting {
		e.NextAttemptUnixMs = c.nextAttempt
	}
	if c.attempt != nil {
		e.Session, e.Fence, e.Replica = c.attempt.session, c.attempt.fence, c.attempt.replica
	}
	return e
}

// clip truncates text at a rune boundary. The result is a copy, so a few bytes never keep a whole
// log entry in memory.
func clip(text string) string {
	if len(text) > maxErrorText {
		end := maxErrorText
		for end > 0 && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end]
	}
	return strings.Clone(text)
}
