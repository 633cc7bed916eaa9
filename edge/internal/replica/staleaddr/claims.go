package staleaddr

import (
	"net/netip"
	"regexp"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// dockerInstance matches the Instance of a Docker replica, which begins with the container's short ID. That of a pod or
// a local process never does.
var dockerInstance = regexp.MustCompile(`^([0-9a-f]{12})-`)

// claim is the function table's statement that a container has an address.
type claim struct {
	function string
	name     string
	id       string // the engine resolves it like a name, also after a rename
	addr     netip.Addr
}

// claimsOf leaves out a container that uses another one's network, because the engine's DNS does not know it.
func claimsOf(record *wire.FunctionRecord) (claims []claim) {
	if record.GetDeleted() || record.GetKind() == "Job" {
		return nil
	}
	for _, r := range record.GetReplicas() {
		match := dockerInstance.FindStringSubmatch(r.GetInstance())
		if match == nil || r.GetSharedAddress() || r.GetState() == wire.ReplicaState_REPLICA_STATE_GONE {
			continue
		}
		if addr, err := netip.ParseAddr(r.GetHost()); err == nil {
			claims = append(claims, claim{function: record.GetName(), name: r.GetName(), id: match[1], addr: addr})
		}
	}
	return claims
}

// ApplyRecord notes the addresses of a function's containers. Call it after the load balancer has the record, so that
// an old address is refused for as long as calls may choose it.
func (g *Guard) ApplyRecord(record *wire.FunctionRecord) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before, after := g.claimsByFunction[record.GetName()], claimsOf(record)
	for _, c := range after {
		if !slices.Contains(before, c) {
			g.setClaims(c.addr, append(g.otherClaims(c), c))
		}
	}
	for _, c := range before {
		if !slices.Contains(after, c) {
			g.setClaims(c.addr, g.otherClaims(c))
		}
	}
	g.claimsByFunction[record.GetName()] = after
	if len(after) == 0 {
		delete(g.claimsByFunction, record.GetName())
	}
}

// otherClaims returns the claims to c's address, without c.
func (g *Guard) otherClaims(c claim) []claim {
	value, ok := g.targets.Load(c.addr.String())
	if !ok {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(value.(*target).claims), func(other claim) bool { return other == c })
}

func (g *Guard) setClaims(addr netip.Addr, claims []claim) {
	if len(claims) == 0 {
		g.targets.Delete(addr.String())
		return
	}
	t := &target{claims: claims}
	// Records arrive one by one, so the new owner's may come while the outdated claim remains.
	if earlier, ok := g.targets.Load(addr.String()); ok && len(claims) > 1 {
		t.isRefused.Store(earlier.(*target).isRefused.Load())
	}
	g.targets.Store(addr.String(), t)
}
