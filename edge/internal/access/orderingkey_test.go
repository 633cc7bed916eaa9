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
	seen := map[uint64]bool{0: true}
	for i, scope := range [][]Principal{
		{{}, {Caller: Caller{Addr: netip.MustParseAddr("192.0.2.1")}}},
		{{Caller: internal}, {directory: replicaIn{}}},
		{{directory: replicaIn{namespace: "a"}}, {Caller: internal, directory: replicaIn{namespace: "a"}}},
		{{directory: replicaIn{namespace: "b"}}},
		{{KeyHolder: "a"}, {Caller: internal, KeyHolder: "a"}},
		{{KeyHolder: "b"}},
	} {
		first, _ := scope[0].OrderingKey("k")
		last, _ := scope[len(scope)-1].OrderingKey("k")
		if seen[first] || first != last {
			t.Errorf("scope %d has the keys %x and %x", i, first, last)
		}
		seen[first] = true
	}
}
