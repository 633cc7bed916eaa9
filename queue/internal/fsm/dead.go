package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// redrive requeues dead calls. Each call keeps its sequence number, and so its order and payload.
func (a *application) redrive(c raftcmd.Redrive) Result {
	return a.eachDead(c.DeadCalls, func(c *call) {
		c.function.dead.remove(c)
		a.Machine.dead--
		a.dropAnswer(c)
		c.attempts, c.maxAttempts, c.started, c.finished, c.ended = 0, 0, 0, 0, 0
		if c.extras != nil {
			c.extras.expire = 0 // otherwise the call would expire again at once
		}
		a.unfinished.push(c)
		c.function.counters.Redriven++
		a.move(c, Queued)
	})
}

// purge forgets dead calls early. No counter changes.
func (a *application) purge(c raftcmd.Purge) Result {
	return a.eachDead(c.DeadCalls, a.drop)
}

// eachDead calls do for each selected dead call. do must remove the call from the dead list.
func (a *application) eachDead(which raftcmd.DeadCalls, do func(*call)) Result {
	f := a.functions[which.Function]
	if f == nil {
		return Result{}
	}
	if which.ID != (raftcmd.ID{}) {
		c := a.calls[which.ID]
		if c == nil || c.function != f || c.state != Dead {
			return Result{}
		}
		do(c)
		return Result{Count: 1}
	}
	var r Result
	var done int64
	for c := f.dead.first; c != nil && c.ended <= which.UpTo; c = f.dead.first {
		if which.Limit > 0 && done >= int64(which.Limit) {
			r.More = true
			break
		}
		done += c.weight()
		do(c)
		r.Count++
	}
	return r
}
