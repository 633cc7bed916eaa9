// Package staleaddr keeps calls away from a container that has taken over a replica's address. Docker gives a free
// address to the next container that starts, and only a scaler corrects the function table. While none does, the edge
// asks the engine's DNS who has the address. Without an answer the call goes ahead, because awake functions must be
// served while the scalers are down.
package staleaddr

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	lookupTimeout = 200 * time.Millisecond
	answerTTL     = time.Second
)

// ErrReassigned counts as a refused connection. Callers may see it, so it names no container.
var ErrReassigned = fmt.Errorf("the replica no longer has this address: %w", syscall.ECONNREFUSED)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Options configures a Guard.
type Options struct {
	// IsTableCurrent reports whether a scaler keeps the function table up to date. It must not block.
	IsTableCurrent func() bool
	Resolver       Resolver
	// LocalNetworks returns the networks of the edge's interfaces.
	LocalNetworks func() []netip.Prefix
	Log           *slog.Logger
}

// Guard checks the addresses of Docker replicas. It is safe for concurrent use. A nil *Guard allows every connection.
type Guard struct {
	options Options
	targets sync.Map // host → *target; read without a lock

	mu               sync.Mutex // guards claimsByFunction, and writers of targets
	claimsByFunction map[string][]claim
}

// target is an address in the function table. It is replaced when its claims change.
type target struct {
	claims    []claim
	isRefused atomic.Bool // by the last lookup that has ended

	mu     sync.Mutex // guards latest, and its fields until it is done
	latest *lookup
}

// lookup is one check of an address, which all dials to it share.
type lookup struct {
	done              chan struct{}
	verdict           verdict
	expiresAt         time.Time // zero while it runs
	followsConnection bool      // the address had just accepted a connection when it began
	dialHasFailed     atomic.Bool
}

// New returns a Guard that knows no replica yet. See ApplyRecord.
func New(options Options) *Guard {
	return &Guard{options: options, claimsByFunction: map[string][]claim{}}
}

// NeedsCheck reports whether a dial to address must go through Wrap.
func (g *Guard) NeedsCheck(address string) bool { return g.doubtedTarget(address) != nil }

// doubtedTarget returns nil if the function table can be trusted about address. A refused address stays in doubt until
// the table changes, because a scaler that returns is heard before its corrections arrive.
func (g *Guard) doubtedTarget(address string) *target {
	if g == nil {
		return nil
	}
	host, _, _ := net.SplitHostPort(address) // the dial reports an invalid address
	value, _ := g.targets.Load(host)
	t, isContainer := value.(*target)
	if !isContainer || (!t.isRefused.Load() && g.options.IsTableCurrent()) {
		return nil
	}
	return t
}

// AdmitReuse reports whether a request may use an open connection to address, by the last answer, which it renews in
// the background. Steady traffic would otherwise keep a connection to the wrong container for good. It never blocks.
func (g *Guard) AdmitReuse(address string) bool {
	t := g.doubtedTarget(address)
	if t == nil {
		return true
	}
	g.joinLookup(t, beforeDial)
	return !t.isRefused.Load()
}

// Wrap returns a DialFunc that fails with ErrReassigned instead of connecting to the wrong container.
func (g *Guard) Wrap(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		t := g.doubtedTarget(address)
		if t == nil {
			return dial(ctx, network, address)
		}
		first := g.joinLookup(t, beforeDial)
		if err := first.await(ctx); err != nil {
			return nil, err
		}
		conn, err := dial(ctx, network, address)
		if err != nil {
			first.dialHasFailed.Store(true)
			return nil, err
		}
		if err := g.joinLookup(t, afterDial).await(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return conn, nil
	}
}

type phase int

const (
	beforeDial phase = iota
	afterDial
)

// joinLookup returns the target's latest lookup if that is still valid, and otherwise starts one.
func (g *Guard) joinLookup(t *target, p phase) *lookup {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest == nil || !t.latest.isValid(p, time.Now()) {
		t.latest = &lookup{done: make(chan struct{}), followsConnection: p == afterDial}
		go g.run(t, t.latest)
	}
	return t.latest
}

// isValid reports whether a dial can rely on the lookup. The calls for a stopped replica keep dialing its vacant
// address, and connect as soon as another container has it. So an answer from a time when the address may have been
// vacant says nothing about a connection.
func (l *lookup) isValid(p phase, now time.Time) bool {
	if !l.expiresAt.IsZero() && !now.Before(l.expiresAt) {
		return false
	}
	mayHaveBeenVacant := l.dialHasFailed.Load() || (l.verdict == unknown && !l.followsConnection)
	return p == beforeDial || !mayHaveBeenVacant
}

// run has its own timeout, because the dial that started it may have a shorter one.
func (g *Guard) run(t *target, l *lookup) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	dns := engineDNS{resolver: g.options.Resolver, networks: g.options.LocalNetworks()}
	// Pooled connections are shared by address, so one outdated claim refuses it for all.
	verdicts := inParallel(t.claims, func(c claim) verdict { return dns.verify(ctx, c) })

	t.mu.Lock()
	l.verdict = combine(verdicts)
	l.expiresAt = time.Now().Add(answerTTL)
	isNewRefusal := l.verdict == reassigned && !t.isRefused.Load()
	if t.latest == l {
		t.isRefused.Store(l.verdict == reassigned)
	}
	t.mu.Unlock()
	if isNewRefusal {
		g.options.Log.Warn("replica has lost its address; it gets no calls until a scaler updates the function table",
			"fn", t.claims[0].function, "address", t.claims[0].addr)
	}
}

func (l *lookup) await(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-l.done:
	}
	if l.verdict == reassigned {
		return ErrReassigned
	}
	return nil
}
