package staleaddr

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// Resolver is the part of *net.Resolver that a Guard uses.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupAddr(ctx context.Context, addr string) ([]string, error)
}

// SystemResolver asks the servers in /etc/resolv.conf, which in a container are the engine's. Unlike a shared
// net.Resolver, it never joins an earlier lookup that is still waiting.
type SystemResolver struct{}

// LookupNetIP implements Resolver.
func (SystemResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return (&net.Resolver{PreferGo: true}).LookupNetIP(ctx, network, host)
}

// LookupAddr implements Resolver.
func (SystemResolver) LookupAddr(ctx context.Context, addr string) ([]string, error) {
	return (&net.Resolver{PreferGo: true}).LookupAddr(ctx, addr)
}

// verdict is what the DNS says about a claim.
type verdict int

const (
	unknown verdict = iota
	confirmed
	reassigned
)

func combine(verdicts []verdict) verdict {
	switch {
	case slices.Contains(verdicts, reassigned):
		return reassigned
	case slices.Contains(verdicts, unknown):
		return unknown
	}
	return confirmed
}

// engineDNS reads the DNS of Docker and Podman. Both know the running and paused containers on the edge's networks,
// except on the default bridge. They forward other questions to the host's DNS, which may answer anything or nothing.
type engineDNS struct {
	resolver Resolver
	networks []netip.Prefix // of the edge
}

// container is a container as the DNS shows it. The zero value means that none was found.
type container struct {
	name  string
	addrs []netip.Addr
}

// verify decides by the answers that arrive before ctx is done.
func (d engineDNS) verify(ctx context.Context, c claim) verdict {
	// Both questions are asked at once, because the one about a stopped container may never be answered.
	found := make(chan container, 1)
	go func() { found <- d.findOwner(ctx, c.addr) }()
	addrs := d.resolve(ctx, c.id, c.addr)
	if slices.Contains(addrs, c.addr) {
		return confirmed
	}
	// Docker answers for only one of the networks that it shares with the edge, so an address elsewhere proves nothing.
	if slices.ContainsFunc(addrs, d.networkOf(c.addr).Contains) {
		return reassigned
	}
	owner := <-found
	switch {
	case len(owner.addrs) == 0:
		return unknown
	case strings.EqualFold(owner.name, c.name): // also if Compose has recreated it
		return confirmed
	case slices.Equal(owner.addrs, addrs): // it was renamed
		return confirmed
	}
	return reassigned
}

// findOwner returns the container that has addr. A reverse name alone does not show that, because the DNS of some
// clouds has one for every private address. Only a container's name also resolves without a domain.
func (d engineDNS) findOwner(ctx context.Context, addr netip.Addr) container {
	names, _ := d.resolver.LookupAddr(ctx, addr.String()) // an error may come with the names that are valid
	if len(names) == 0 {
		return container{}
	}
	first, last := strings.TrimSuffix(names[0], "."), strings.TrimSuffix(names[len(names)-1], ".")
	if !strings.Contains(last, ".") { // Podman lists the name, the aliases and the ID
		return container{name: first, addrs: d.resolve(ctx, last, addr)}
	}
	// Docker answers NAME.NETWORK, and both parts may have dots.
	var candidates []string
	for end := strings.LastIndexByte(first, '.'); end > 0; end = strings.LastIndexByte(first[:end], '.') {
		candidates = append(candidates, first[:end])
	}
	for i, addrs := range inParallel(candidates, func(name string) []netip.Addr { return d.resolve(ctx, name, addr) }) {
		if len(addrs) > 0 {
			return container{name: candidates[i], addrs: addrs}
		}
	}
	return container{}
}

// resolve returns the addresses that a name has on the edge's networks, in the IP version of sameFamilyAs.
func (d engineDNS) resolve(ctx context.Context, name string, sameFamilyAs netip.Addr) (addrs []netip.Addr) {
	family := "ip6"
	if sameFamilyAs.Is4() {
		family = "ip4"
	}
	answer, _ := d.resolver.LookupNetIP(ctx, family, name+".") // the dot turns off the search domains
	for _, addr := range answer {
		if d.networkOf(addr.Unmap()).IsValid() {
			addrs = append(addrs, addr.Unmap())
		}
	}
	return addrs
}

// networkOf returns the edge's network that contains addr, or the zero Prefix.
func (d engineDNS) networkOf(addr netip.Addr) netip.Prefix {
	for _, network := range d.networks {
		if network.Contains(addr) {
			return network
		}
	}
	return netip.Prefix{}
}

func inParallel[In, Out any](inputs []In, f func(In) Out) []Out {
	results := make([]Out, len(inputs))
	var group sync.WaitGroup
	for i, input := range inputs {
		group.Go(func() { results[i] = f(input) })
	}
	group.Wait()
	return results
}
