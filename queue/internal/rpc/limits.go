package rpc

import (
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// admission decides which accepts of a batch there is room for. Its figures are those of the state machine and of the batch so far: two
// batches that are decided at the same moment can go over a limit by as many calls as they have.
type admission struct {
	machine *fsm.Machine
	config  *Config

	most  fsm.Holding // that one function, or all callers from outside without a key, may have
	added map[string]fsm.Holding
	all   fsm.Holding
	// outside has a share of its own, whatever the functions.
	outside fsm.Holding
}

// refuseWhenFull takes those accepts out for which there is no room, but for repeats, which enqueue nothing.
func (b *submission) refuseWhenFull() {
	room := b.server.config.Node.Room()
	b.server.config.Node.View(func(m *fsm.Machine) {
		a := admission{machine: m, config: &b.server.config, all: m.All(), outside: m.Outside()}
		a.most = a.shares(room)
		if a.fitsEveryLimit(b.commands) {
			return
		}
		a.added = map[string]fsm.Holding{}
		kept, refused := 0, false
		for i, c := range b.commands {
			if b.owners[i].run != nil && refused { // its accept
				b.drop(&b.owners[i])
				continue
			}
			refused = false
			if reason, why := a.refusal(c); why != "" {
				o := b.owners[i]
				b.refuse(o.first, o.count, wire.Code_CODE_FULL, why)
				for j := range o.count {
					b.results[o.first+j].Reason = reason
				}
				refused = true
				continue
			}
			b.commands[kept], b.owners[kept] = c, b.owners[i]
			kept++
		}
		b.commands, b.owners = b.commands[:kept], b.owners[:kept]
	})
}

// share of a limit that one may have; 0: there is none.
func (c *Config) share(of uint64) uint64 {
	if p := c.SharePercent; of > 0 && p > 0 && p < 100 {
		return max(1, of/100*p+of%100*p/100)
	}
	return 0
}

// shares of what there is. room is what the disk still takes: with what the calls have of it, it is what there is for calls.
func (a *admission) shares(room int64) fsm.Holding {
	part := a.config.share
	return fsm.Holding{
		Calls: part(a.config.MaxUnfinished), Keys: part(a.config.MaxKeys), Bytes: part(a.all.Bytes + uint64(max(room, 1))),
	}
}

// NoRoomForResult says why there is no room for so many bytes that a call's function answered; empty: there is. Results have half of a
// share at most, so that those who keep all they can still have their calls accepted. percent is Config.SharePercent; room is what the disk
// takes before calls are refused, in bytes.
func NoRoomForResult(m *fsm.Machine, percent uint64, room int64, c fsm.Call, bytes uint64) string {
	if room <= 0 {
		return "the disk of the queue is nearly full"
	}
	a := admission{config: &Config{SharePercent: percent}, all: m.All()}
	most := a.shares(room)
	ofFunction := most
	if c.Outside {
		ofFunction = anonymousLimit(most)
	}
	switch {
	case most.Bytes == 0:
		return ""
	case m.HoldingOf(c.Function).Results+bytes > ofFunction.Bytes/2:
		return "the kept results of " + c.Function + " take as much of the queue as they may (QUEUE_SHARE_PERCENT)"
	case c.Outside && m.Outside().Results+bytes > most.Bytes/2:
		return "the kept results of callers from outside without a key take as much of the queue as they may (QUEUE_SHARE_PERCENT)"
	default:
		return ""
	}
}

// anonymousLimit returns a function's limit for calls from outside. The last tenth of the share is reserved for
// functions and key holders, so anonymous callers cannot shut them out.
func anonymousLimit(most fsm.Holding) fsm.Holding {
	return fsm.Holding{Calls: most.Calls - most.Calls/10, Bytes: most.Bytes - most.Bytes/10, Keys: most.Keys - most.Keys/10}
}

// fitsEveryLimit reports whether the whole batch fits under the strictest limit, which is the usual case. Then no
// call needs a check of its own.
func (a *admission) fitsEveryLimit(commands []raftcmd.Command) bool {
	within := func(held, more, most uint64) bool { return most == 0 || held+more <= most }
	n, bytes := uint64(len(commands)), uint64(0)
	if a.most.Bytes > 0 {
		for _, c := range commands {
			if accept, ok := c.(raftcmd.Accept); ok {
				bytes += uint64(len(accept.Payload)) + accept.Body.Size
			}
		}
	}
	least := anonymousLimit(a.most)
	return within(a.all.Calls, n, a.config.MaxUnfinished) && within(a.all.Calls, n, least.Calls) &&
		within(a.all.Bytes, bytes, least.Bytes) && within(a.all.Keys, 2*n, least.Keys)
}

// refusal of a command for which there is no room, for people; empty: there is, or it needs none.
func (a *admission) refusal(c raftcmd.Command) (reason wire.Reason, why string) {
	limit := a.config.MaxUnfinished
	full := limit > 0 && a.all.Calls >= limit
	if p, ok := c.(raftcmd.PutPart); ok && p.Number == 0 && full { // before the caller has sent the rest of it
		return 0, fmt.Sprintf("%d calls wait already, the limit is %d", a.all.Calls, limit)
	}
	accept, ok := c.(raftcmd.Accept)
	if !ok || a.machine.Known(accept) {
		return 0, ""
	}
	if full {
		return 0, fmt.Sprintf("%d calls wait already, the limit is %d", a.all.Calls, limit)
	}
	more := fsm.Holding{Calls: 1, Bytes: uint64(len(accept.Payload)) + accept.Body.Size}
	if accept.Key != "" {
		more.Keys = 1
	}
	added := sum(a.added[accept.Function], more)
	most := a.most
	if accept.Outside {
		most = anonymousLimit(most)
	}
	if what := over(sum(a.machine.HoldingOf(accept.Function), added), more, most); what != "" {
		return wire.Reason_REASON_FUNCTION, fmt.Sprintf("function %s has %s", accept.Function, what)
	}
	if accept.Outside {
		if what := over(sum(a.outside, more), more, a.most); what != "" {
			return wire.Reason_REASON_OUTSIDE, "callers from outside without a key have " + what
		}
		a.outside = sum(a.outside, more)
	}
	a.added[accept.Function] = added
	a.all = sum(a.all, more)
	return 0, ""
}

func sum(a, b fsm.Holding) fsm.Holding {
	return fsm.Holding{Calls: a.Calls + b.Calls, Bytes: a.Bytes + b.Bytes, Keys: a.Keys + b.Keys}
}

// over says of what there would be too much; empty: of nothing. Only what a call brings more of can keep it out.
func over(would, more, most fsm.Holding) string {
	switch {
	case most.Calls > 0 && would.Calls > most.Calls:
		return fmt.Sprintf("as many calls in the queue as they may (%d, QUEUE_SHARE_PERCENT)", most.Calls)
	case most.Bytes > 0 && would.Bytes > most.Bytes:
		return fmt.Sprintf("as many bytes in the queue as they may (%d, QUEUE_SHARE_PERCENT)", most.Bytes)
	case most.Keys > 0 && more.Keys > 0 && would.Keys > most.Keys:
		return fmt.Sprintf("as many idempotency keys in the queue as they may (%d, QUEUE_SHARE_PERCENT)", most.Keys)
	default:
		return ""
	}
}
