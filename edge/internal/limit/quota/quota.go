// Package quota keeps one caller from exhausting a resource that all callers of an edge share, such as
// pending requests, long polls, upgraded connections or bodies being read. Each caller may hold only a
// percentage of each.
package quota

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Errors returned by Pool.Take.
var (
	// ErrFull means that the pool's capacity is exhausted.
	ErrFull = errors.New("capacity exhausted")
	// ErrCallerLimit means that the caller already holds its maximum share.
	ErrCallerLimit = errors.New("per-caller limit reached")
)

// Caller identifies whose usage is counted together. The zero Caller stands for internal callers, which have
// no per-caller limit.
type Caller struct {
	keyHolder string       // name of the API key's holder
	network   netip.Prefix // the caller's address or IPv6 /64; set only if keyHolder is empty
}

// CallerOf identifies a caller by its API key's holder, or else by its address. IPv6 addresses are grouped by
// /64, since one client usually controls the whole prefix.
func CallerOf(keyHolder string, addr netip.Addr) Caller {
	if keyHolder != "" {
		return Caller{keyHolder: keyHolder}
	}
	prefixBits := addr.BitLen()
	if addr.Is6() {
		prefixBits = 64
	}
	network, _ := addr.Prefix(prefixBits) // cannot fail; the zero Addr yields the zero Caller
	return Caller{network: network}
}

// Name returns a description of the caller for logs.
func (c Caller) Name() string {
	if c.keyHolder != "" {
		return "API key " + c.keyHolder
	}
	return c.network.String()
}

// Rule configures the per-caller limit, and the logger that is warned when a caller reaches it.
type Rule struct {
	// Percent is the share of a resource that one caller may hold, from 1 to 100.
	Percent int
	Log     *slog.Logger
}

// CallerLimit returns how much of capacity one caller may hold, which is at least 1.
func (r Rule) CallerLimit(capacity int64) int64 {
	percent := int64(min(r.Percent, 100))
	return max(1, capacity/100*percent+capacity%100*percent/100)
}

// Pool tracks the usage of one limited resource. It is safe for concurrent use.
type Pool struct {
	resourceName string
	rule         Rule
	capacity     int64
	warning      rate.Sometimes

	mu            sync.Mutex // guards all below
	totalInUse    int64
	inUseByCaller map[Caller]int64
}

// NewPool returns a pool with the given total capacity. resource is a plural noun phrase that names it in
// logs.
func NewPool(resource string, capacity int64, rule Rule) *Pool {
	return &Pool{
		resourceName:  resource,
		rule:          rule,
		capacity:      capacity,
		warning:       rate.Sometimes{Interval: warnInterval},
		inUseByCaller: map[Caller]int64{},
	}
}

// Take reserves n units for c, which must be released later. It reserves nothing if it returns an error.
func (p *Pool) Take(c Caller, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.totalInUse+n > p.capacity:
		return ErrFull
	case c == Caller{}: // internal callers have no per-caller limit
	case p.inUseByCaller[c]+n > p.rule.CallerLimit(p.capacity):
		p.warnAtMostOncePerInterval(c)
		return ErrCallerLimit
	default:
		p.inUseByCaller[c] += n
	}
	p.totalInUse += n
	return nil
}

// Overdraw counts n units that are already in use, even beyond the capacity. Release them for the zero Caller.
func (p *Pool) Overdraw(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.totalInUse += n
}

// Release returns n units that c has taken.
func (p *Pool) Release(c Caller, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.totalInUse -= n
	if c == (Caller{}) {
		return
	}
	p.inUseByCaller[c] -= n
	if p.inUseByCaller[c] <= 0 {
		delete(p.inUseByCaller, c)
	}
}

// InUse returns the number of units in use by all callers.
func (p *Pool) InUse() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.totalInUse
}

// warnInterval is the minimum time between warnings about callers at their limit.
const warnInterval = time.Minute

// warnAtMostOncePerInterval logs that c is at its limit, unless a warning was logged within warnInterval. The
// warning helps operators notice that c is in fact many clients behind one address.
func (p *Pool) warnAtMostOncePerInterval(c Caller) {
	p.warning.Do(func() { WarnCallerLimit(p.rule.Log, p.resourceName, c.Name(), p.rule.CallerLimit(p.capacity)) })
}

// WarnCallerLimit logs that a caller has reached its limit for a resource.
func WarnCallerLimit(log *slog.Logger, resource, caller string, limit int64) {
	log.Warn("per-caller limit reached; if the caller is a proxy, add it to EDGE_TRUSTED_PROXIES, "+
		"or raise EDGE_CALLER_PERCENT",
		"what", resource, "caller", caller, "most", limit)
}
