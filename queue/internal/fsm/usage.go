package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// Usage is the amount of quota-limited resources that a set of calls consumes. It is derived from the
// replicated state, so every leader sees the same figures.
type Usage struct {
	Calls uint64 // unfinished calls
	Bytes uint64 // request bytes of unfinished and permanently failed calls, plus all stored responses
	Keys  uint64 // stored idempotency keys
	// ResponseBytes is the total size of the function responses that are retained for callers to fetch.
	ResponseBytes uint64
}

// TotalUsage returns the usage of all calls.
func (m *Machine) TotalUsage() Usage { return m.totalUsage }

// ExternalUsage returns the combined usage of the calls from external callers that presented no API key.
func (m *Machine) ExternalUsage() Usage { return m.externalUsage }

// UsageOf returns the usage of a function's calls, which is zero if the function has never had a call.
func (m *Machine) UsageOf(function string) Usage {
	if f := m.functions[function]; f != nil {
		return f.usage
	}
	return Usage{}
}

// updateUsage applies update to each Usage that a call or idempotency key of function f counts against. f is
// nil if the function is unknown. isExternal is true for an external caller without an API key.
func (m *Machine) updateUsage(f *function, isExternal bool, update func(*Usage)) {
	update(&m.totalUsage)
	if f != nil {
		update(&f.usage)
	}
	if isExternal {
		update(&m.externalUsage)
	}
}

// updateUnfinishedUsage updates the number of unfinished calls after a state transition.
func (m *Machine) updateUnfinishedUsage(c *call, from, to State) {
	wasUnfinished, isUnfinished := from.isUnfinished(), to.isUnfinished()
	switch {
	case c.isOwned(): // counts against no quota
	case !wasUnfinished && isUnfinished:
		m.updateUsage(c.function, c.isExternal, func(u *Usage) { u.Calls++ })
	case wasUnfinished && !isUnfinished:
		m.updateUsage(c.function, c.isExternal, func(u *Usage) { u.Calls-- })
	}
}

func (s State) isUnfinished() bool {
	return s == Queued || s == Running || s == AwaitingCallback || s == Delayed
}

// addRequestUsage adds the size of a call's stored request to the usage.
func (m *Machine) addRequestUsage(c *call) {
	n := c.requestSize()
	m.updateUsage(c.function, c.isExternal, func(u *Usage) { u.Bytes += n })
}

// subtractRequestUsage undoes addRequestUsage. It must be called before the request is removed.
func (m *Machine) subtractRequestUsage(c *call) {
	n := c.requestSize()
	m.updateUsage(c.function, c.isExternal, func(u *Usage) { u.Bytes -= n })
}

// addResponseUsage records the size of a retained response and adds it to the usage.
func (m *Machine) addResponseUsage(c *call, size uint64) {
	c.extras.responseSize = size
	m.updateUsage(c.function, c.isExternal, func(u *Usage) {
		u.Bytes += size
		if c.extras.responseRetentionMs != 0 {
			u.ResponseBytes += size
		}
	})
}

// subtractResponseUsage undoes addResponseUsage. It must be called before the response is removed.
func (m *Machine) subtractResponseUsage(c *call) {
	size := c.extras.responseSize
	c.extras.responseSize = 0
	m.updateUsage(c.function, c.isExternal, func(u *Usage) {
		u.Bytes -= size
		if c.extras.responseRetentionMs != 0 {
			u.ResponseBytes -= size
		}
	})
}

// LoadResponseSizes adds the retained responses to the usage of a machine returned by Load. Their sizes are
// not persisted, but each response is stored as a payload: payloadSize must return the length of the payload
// with the given sequence number.
func (m *Machine) LoadResponseSizes(payloadSize func(seq uint64) (uint64, error)) error {
	var callsWithResponse []*call
	// The backlog, the compact storage for newly queued calls, can be skipped because its calls have no
	// response. extras holds the fields that few calls need, and responseSeq is 0 if no response is retained.
	for _, c := range m.callsOutsideBacklog {
		if c.extras != nil && c.extras.responseSeq != 0 {
			callsWithResponse = append(callsWithResponse, c)
		}
	}
	// Read in the order of the store's keys.
	slices.SortFunc(callsWithResponse, func(a, b *call) int {
		return cmp.Compare(a.extras.responseSeq, b.extras.responseSeq)
	})
	for _, c := range callsWithResponse {
		n, err := payloadSize(c.extras.responseSeq)
		if err != nil {
			return fmt.Errorf("reading the response size of call %s: %w", c.id, err)
		}
		m.addResponseUsage(c, n)
	}
	return nil
}

// requestSize returns the size of the request in bytes, including an uploaded body. It is 0 if a kind owns the
// request.
func (c *call) requestSize() uint64 {
	if c.isOwned() {
		return 0
	}
	n := uint64(c.payloadSize)
	if c.extras != nil && c.extras.uploadedBody != nil {
		n += c.extras.uploadedBody.Size
	}
	return n
}
