package trustedproxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	lookupInterval = time.Second
	// lookupTimeout leaves time to try a second DNS server. Lookups overlap, so a lost packet delays no later one.
	lookupTimeout = 15 * time.Second
	// maxAnswerAge is how long an answer is used while no DNS server responds.
	maxAnswerAge = 30 * time.Second
	// firstAnswerTimeout limits how long DNS may delay the start of the edge.
	firstAnswerTimeout = 2 * time.Second
)

var errNoResponse = errors.New("no response from the DNS server")

// LookupFunc returns the addresses of a DNS name.
type LookupFunc func(ctx context.Context, name string) ([]netip.Addr, error)

// SystemLookup resolves a name as the operating system is configured to.
func SystemLookup(ctx context.Context, name string) ([]netip.Addr, error) {
	// A shared Resolver would join a lookup that is still waiting. Without StrictErrors, a timeout would move on to
	// the next search domain, where the name may belong to someone else.
	return (&net.Resolver{StrictErrors: true}).LookupNetIP(ctx, "ip", name)
}

// answer is the current state of one name.
type answer struct {
	addrs []netip.Addr
	err   error // of the latest lookup; addrs may still hold an earlier result
}

// Resolver tracks the addresses of proxies' DNS names. It is safe for concurrent use.
type Resolver struct {
	lookup   LookupFunc
	log      *slog.Logger
	names    []*trackedName
	replicas replicaAddresses
}

type trackedName struct {
	name     string
	answer   atomic.Pointer[answer]
	answered chan struct{} // closed when the first lookup has ended
}

// NewResolver returns a Resolver, which knows no address until it runs.
func NewResolver(names []string, lookup LookupFunc, log *slog.Logger) *Resolver {
	r := &Resolver{lookup: lookup, log: log}
	r.replicas.byRecord = map[string][]netip.Addr{}
	r.replicas.counts = map[netip.Addr]int{}
	for _, name := range names {
		tracked := &trackedName{name: name, answered: make(chan struct{})}
		tracked.answer.Store(&answer{err: errNoResponse})
		r.names = append(r.names, tracked)
	}
	return r
}

// Contains reports whether one of the names has the address.
func (r *Resolver) Contains(addr netip.Addr) bool {
	return slices.ContainsFunc(r.names, func(n *trackedName) bool { return slices.Contains(n.answer.Load().addrs, addr) })
}

// Status returns the state of each name, for `slimfaas doctor`.
func (r *Resolver) Status() (names []*wire.ProxyName) {
	for _, n := range r.names {
		current := n.answer.Load()
		status := &wire.ProxyName{Name: n.name}
		for _, addr := range current.addrs {
			if r.IsReplica(addr) {
				status.ReplicaAddresses = append(status.ReplicaAddresses, addr.String())
			} else {
				status.Addresses = append(status.Addresses, addr.String())
			}
		}
		if current.err != nil {
			status.Error = current.err.Error()
		}
		names = append(names, status)
	}
	return names
}

// Run resolves the names repeatedly until ctx is done.
func (r *Resolver) Run(ctx context.Context) {
	var trackers sync.WaitGroup
	for _, n := range r.names {
		trackers.Go(func() { r.track(ctx, n) })
	}
	trackers.Wait()
}

// AwaitFirstAnswers waits briefly until each name has been looked up once, whether or not it exists.
func (r *Resolver) AwaitFirstAnswers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstAnswerTimeout)
	defer cancel()
	for _, n := range r.names {
		select {
		case <-n.answered:
		case <-ctx.Done():
		}
	}
}

type lookupResult struct {
	startedAt time.Time
	addrs     []netip.Addr
	err       error
}

func (r *Resolver) track(ctx context.Context, n *trackedName) {
	var lookups sync.WaitGroup
	defer lookups.Wait()
	results := make(chan lookupResult)
	markAnswered := sync.OnceFunc(func() { close(n.answered) })
	next := time.NewTimer(0)
	expiry := time.NewTimer(maxAnswerAge)
	var askedAt time.Time // when the lookup for the current answer started
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
			next.Reset(lookupInterval)
			lookups.Go(func() {
				select {
				case results <- r.lookUp(ctx, n.name):
				case <-ctx.Done():
				}
			})
		case <-expiry.C:
			r.update(n, nil, errNoResponse)
		case result := <-results:
			switch {
			case ctx.Err() != nil, result.startedAt.Before(askedAt):
			case isUnanswered(result.err):
				r.update(n, n.answer.Load().addrs, errNoResponse)
			default:
				askedAt = result.startedAt
				expiry.Reset(maxAnswerAge)
				r.update(n, result.addrs, result.err)
			}
			markAnswered()
		}
	}
}

func (r *Resolver) lookUp(ctx context.Context, name string) lookupResult {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	startedAt := time.Now()
	found, err := r.lookup(ctx, name)
	var addrs []netip.Addr
	for _, addr := range found {
		addrs = append(addrs, addr.Unmap().WithZone(""))
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return lookupResult{startedAt: startedAt, addrs: slices.Compact(addrs), err: err}
}

// isUnanswered reports whether a lookup timed out or could not reach a DNS server. SERVFAIL, which package net
// marks only by its text, counts as an answer: Docker forwards the name of a stopped container to the host's
// resolver, which may reject it that way.
func isUnanswered(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return ok && (dnsErr.IsTimeout || (dnsErr.IsTemporary && dnsErr.Err != "server misbehaving"))
}

// update replaces the state of a name, and logs if that is a change.
func (r *Resolver) update(n *trackedName, addrs []netip.Addr, err error) {
	old := n.answer.Swap(&answer{addrs: addrs, err: err})
	select {
	case <-n.answered:
		if slices.Equal(old.addrs, addrs) && (old.err == nil) == (err == nil) {
			return
		}
	default:
	}
	if err != nil {
		r.log.Warn("cannot resolve a name in EDGE_TRUSTED_PROXIES", "name", n.name, "addresses", addrs, "err", err)
		return
	}
	r.log.Info("trusted proxy resolved", "name", n.name, "addresses", addrs)
}
