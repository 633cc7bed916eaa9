package rpc

import (
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// admission decides which accepts of a batch fit within the queue's limits and quotas. It counts the state
// machine's usage plus the batch so far, so two concurrent batches can exceed a limit by their own size.
type admission struct {
	machine *fsm.Machine
	config  *Config

	quota fsm.Usage            // for each function, and for all anonymous external callers together
	added map[string]fsm.Usage // by this batch so far, per function
	total fsm.Usage
	// outside is the usage of anonymous external callers, over all functions.
	outside fsm.Usage
}

// refuseOverQuota removes the accepts that exceed a limit from the batch. Duplicates of stored calls stay,
// because they enqueue nothing.
func (su *submission) refuseOverQuota() {
	freeBytes := su.server.config.Node.AvailableBytes()
	su.server.config.Node.View(func(m *fsm.Machine) {
		a := admission{machine: m, config: &su.server.config, total: m.TotalUsage(), outside: m.ExternalUsage()}
		a.quota = a.computeQuota(freeBytes)
		if a.fitsEveryLimit(su.commands) {
			return
		}
		a.added = map[string]fsm.Usage{}
		kept, refused := 0, false
		for i, c := range su.commands {
			if su.origins[i].reservation != nil && refused { // a grant whose accept was just refused
				su.releaseReservation(&su.origins[i])
				continue
			}
			refused = false
			if reason, detail := a.checkCommand(c); detail != "" {
				o := su.origins[i]
				su.refuseOps(o.first, o.count, wire.Code_CODE_FULL, detail)
				for j := range o.count {
					su.results[o.first+j].Reason = reason
				}
				refused = true
				continue
			}
			su.commands[kept], su.origins[kept] = c, su.origins[i]
			kept++
		}
		su.commands, su.origins = su.commands[:kept], su.origins[:kept]
	})
}

// quotaOf returns SharePercent of limit, or 0 if no quota applies.
func (c *Config) quotaOf(limit uint64) uint64 {
	if p := c.SharePercent; limit > 0 && p > 0 && p < 100 {
		return max(1, limit/100*p+limit%100*p/100)
	}
	return 0
}

// computeQuota returns the quota in calls, keys and bytes. The byte quota is a percentage of the space
// available to calls, which is what they use already plus freeBytes.
func (a *admission) computeQuota(freeBytes int64) fsm.Usage {
	part := a.config.quotaOf
	return fsm.Usage{
		Calls: part(a.config.MaxUnfinished), Keys: part(a.config.MaxKeys),
		Bytes: part(a.total.Bytes + uint64(max(freeBytes, 1))),
	}
}

// CheckResultQuota returns the reason why a response of the given size cannot be stored for c, or "" if it
// can. Stored responses may use at most half of a quota, so that callers who keep all results can still
// submit calls. percent is Config.SharePercent, and freeBytes is Node.Room.
func CheckResultQuota(m *fsm.Machine, percent uint64, freeBytes int64, c fsm.Call, bytes uint64) string {
	if freeBytes <= 0 {
		return "the disk of the queue is nearly full"
	}
	a := admission{config: &Config{SharePercent: percent}, total: m.TotalUsage()}
	quota := a.computeQuota(freeBytes)
	functionQuota := quota
	if c.External {
		functionQuota = anonymousLimit(quota)
	}
	switch {
	case quota.Bytes == 0:
		return ""
	case m.UsageOf(c.Function).ResponseBytes+bytes > functionQuota.Bytes/2:
		return "the kept results of " + c.Function + " take as much of the queue as they may (QUEUE_SHARE_PERCENT)"
	case c.External && m.ExternalUsage().ResponseBytes+bytes > quota.Bytes/2:
		return "the kept results of callers from outside without a key take as much of the queue as they may " +
			"(QUEUE_SHARE_PERCENT)"
	default:
		return ""
	}
}

// anonymousLimit returns a function's limit for anonymous external calls. The last tenth of the quota is
// reserved for functions and key holders, so anonymous callers cannot shut them out.
func anonymousLimit(quota fsm.Usage) fsm.Usage {
	return fsm.Usage{
		Calls: quota.Calls - quota.Calls/10, Bytes: quota.Bytes - quota.Bytes/10, Keys: quota.Keys - quota.Keys/10,
	}
}

// fitsEveryLimit reports whether the whole batch fits under the strictest limit, which is the usual case. Then no
// call needs a check of its own.
func (a *admission) fitsEveryLimit(commands []raftcmd.Command) bool {
	fits := func(held, more, limit uint64) bool { return limit == 0 || held+more <= limit }
	n, bytes := uint64(len(commands)), uint64(0)
	if a.quota.Bytes > 0 {
		for _, c := range commands {
			if accept, ok := c.(raftcmd.Accept); ok {
				bytes += uint64(len(accept.Payload)) + accept.Body.Size
			}
		}
	}
	strictest := anonymousLimit(a.quota)
	return fits(a.total.Calls, n, a.config.MaxUnfinished) && fits(a.total.Calls, n, strictest.Calls) &&
		fits(a.total.Bytes, bytes, strictest.Bytes) && fits(a.total.Keys, 2*n, strictest.Keys)
}

// checkCommand admits c and adds it to the usage, or returns why it is refused. detail is empty if c is
// admitted.
func (a *admission) checkCommand(c raftcmd.Command) (reason wire.Reason, detail string) {
	limit := a.config.MaxUnfinished
	full := limit > 0 && a.total.Calls >= limit
	if p, ok := c.(raftcmd.PutPart); ok && p.Number == 0 && full { // refuse before the caller uploads the rest
		return 0, fmt.Sprintf("%d calls wait already, the limit is %d", a.total.Calls, limit)
	}
	accept, ok := c.(raftcmd.Accept)
	if !ok || a.machine.IsDuplicate(accept) {
		return 0, ""
	}
	if full {
		return 0, fmt.Sprintf("%d calls wait already, the limit is %d", a.total.Calls, limit)
	}
	more := fsm.Usage{Calls: 1, Bytes: uint64(len(accept.Payload)) + accept.Body.Size}
	if accept.Key != "" {
		more.Keys = 1
	}
	added := addHoldings(a.added[accept.Function], more)
	quota := a.quota
	if accept.External {
		quota = anonymousLimit(quota)
	}
	if what := describeExceededQuota(addHoldings(a.machine.UsageOf(accept.Function), added), more, quota); what != "" {
		return wire.Reason_REASON_FUNCTION, fmt.Sprintf("function %s has %s", accept.Function, what)
	}
	if accept.External {
		if what := describeExceededQuota(addHoldings(a.outside, more), more, a.quota); what != "" {
			return wire.Reason_REASON_OUTSIDE, "callers from outside without a key have " + what
		}
		a.outside = addHoldings(a.outside, more)
	}
	a.added[accept.Function] = added
	a.total = addHoldings(a.total, more)
	return 0, ""
}

func addHoldings(a, b fsm.Usage) fsm.Usage {
	return fsm.Usage{Calls: a.Calls + b.Calls, Bytes: a.Bytes + b.Bytes, Keys: a.Keys + b.Keys}
}

// describeExceededQuota names the quota that usage exceeds, or returns "". more is the new call's part of
// usage; a call without an idempotency key is not held to the key quota.
func describeExceededQuota(usage, more, quota fsm.Usage) string {
	switch {
	case quota.Calls > 0 && usage.Calls > quota.Calls:
		return fmt.Sprintf("as many calls in the queue as they may (%d, QUEUE_SHARE_PERCENT)", quota.Calls)
	case quota.Bytes > 0 && usage.Bytes > quota.Bytes:
		return fmt.Sprintf("as many bytes in the queue as they may (%d, QUEUE_SHARE_PERCENT)", quota.Bytes)
	case quota.Keys > 0 && more.Keys > 0 && usage.Keys > quota.Keys:
		return fmt.Sprintf("as many idempotency keys in the queue as they may (%d, QUEUE_SHARE_PERCENT)", quota.Keys)
	default:
		return ""
	}
}
