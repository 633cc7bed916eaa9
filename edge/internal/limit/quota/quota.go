// Package quota keeps one caller from using up what an edge has for all callers together: waiting places, long polls, upgraded
// connections, bodies being read. One caller gets only a part of each.
package quota

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"
)

// Errors of Take.
var (
	// ErrFull: all callers together hold as much as they may.
	ErrFull = errors.New("all that there is for callers is in use")
	// ErrShare: this caller holds as much as one may.
	ErrShare = errors.New("this caller holds as much as one may")
)

// Caller is whose use is counted together. The zero Caller is nobody in particular, and has no part of its own: an internal caller.
type Caller struct {
	holder  string // of a key
	network netip.Prefix
}

// CallerOf names the holder of a key, or else the address. Who has one IPv6 address mostly has all of its /64.
func CallerOf(holder string, addr netip.Addr) Caller {
	if holder != "" {
		return Caller{holder: holder}
	}
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	network, _ := addr.Prefix(bits) // fails for the zero Addr only, which is nobody's: those share one part
	return Caller{network: network}
}

// Name is the caller for people.
func (c Caller) Name() string {
	if c.holder != "" {
		return "holder of the key " + c.holder
	}
	return c.network.String()
}

// Rule says how much one caller may hold, and where it is said that one does.
type Rule struct {
	// Percent of what is bounded, from 1 to 100.
	Percent int
	Log     *slog.Logger
}

// Part of a number that one caller may hold: at least 1.
func (r Rule) Part(of int64) int64 {
	percent := int64(min(r.Percent, 100))
	return max(1, of/100*percent+of%100*percent/100)
}

// Pool is one thing that is bounded. Safe for concurrent use.
type Pool struct {
	what string
	rule Rule
	most int64

	mu    sync.Mutex // guards all below
	total int64
	held  map[Caller]int64
	told  time.Time // when the log was told last
}

// NewPool bounds what (its name for people, in the plural) to most, for all callers together.
func NewPool(what string, most int64, rule Rule) *Pool {
	return &Pool{what: what, rule: rule, most: most, held: map[Caller]int64{}}
}

// Take n for a caller, who has to give them back. With ErrFull or ErrShare nothing was taken.
func (p *Pool) Take(c Caller, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.total+n > p.most:
		return ErrFull
	case c == Caller{}:
	case p.held[c]+n > p.rule.Part(p.most):
		p.tell(c)
		return ErrShare
	default:
		p.held[c] += n
	}
	p.total += n
	return nil
}

// Give back n that a caller has taken.
func (p *Pool) Give(c Caller, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total -= n
	if c == (Caller{}) {
		return
	}
	p.held[c] -= n
	if p.held[c] <= 0 {
		delete(p.held, c)
	}
}

// Held is how much all callers hold together.
func (p *Pool) Held() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.total
}

// tellEvery is how often a line is written about callers at their limit.
const tellEvery = time.Minute

// tell the log, which may be of one caller or of many behind one address. Holds mu.
func (p *Pool) tell(c Caller) {
	if now := time.Now(); now.Sub(p.told) >= tellEvery {
		p.told = now
		Tell(p.rule.Log, p.what, c.Name(), p.rule.Part(p.most))
	}
}

// Tell the log that one caller is at its limit.
func Tell(log *slog.Logger, what, caller string, most int64) {
	log.Warn("one caller holds as much as one may, and is refused more; if it is a proxy, name it in EDGE_TRUSTED_PROXIES, or raise EDGE_CALLER_PERCENT",
		"what", what, "caller", caller, "most", most)
}
