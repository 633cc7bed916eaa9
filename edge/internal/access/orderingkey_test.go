package access

import (
	"net/netip"
	"testing"
)

// replicaIn makes every address that of a trusted replica in one namespace.
type replicaIn struct {
	Directory
	namespace string
}

func (replicaIn) Trusts(netip.Addr) bool { return true }

func (r replicaIn) DataNamespaceOf(netip.Addr) (string, bool) { return r.namespace, true }

func TestScopesOfOrderingKeys(t *testing.T) {
	internal := Caller{isInternal: true}
	localhost := netip.MustParseAddr("127.0.0.1")
	seen := map[uint64]bool{0: true}
	for i, scope := range [][]Principal{
		{
			{}, {Caller: Caller{Addr: netip.MustParseAddr("192.0.2.1")}},
			{Caller: Caller{Addr: netip.MustParseAddr("127.0.0.6")}}, {Caller: Caller{Addr: localhost}},
		},
		{{Caller: internal}, {directory: replicaIn{}}, {Caller: Caller{Addr: localhost, isInternal: true}}},
		{{directory: replicaIn{namespace: "a"}}, {Caller: internal, directory: replicaIn{namespace: "a"}}},
		{{directory: replicaIn{namespace: "b"}}},
		{{KeyHolder: "a"}, {Caller: internal, KeyHolder: "a"}},
		{{KeyHolder: "b"}},
	} {
		first, _ := scope[0].OrderingKey("k")
		for _, p := range scope {
			hash, _ := p.OrderingKey("k")
			if seen[hash] {
				t.Errorf("scope %d: OrderingKey() = %x, want a nonzero key that no earlier scope has", i, hash)
			}
			if hash != first {
				t.Errorf("scope %d: OrderingKey() = %x, want %x as for the scope's first caller", i, hash, first)
			}
		}
		seen[first] = true
	}
}
