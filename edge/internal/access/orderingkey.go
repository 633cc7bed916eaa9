package access

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// OrderingKey returns the hash by which the queue knows an ordering key of this principal. It differs between the
// holders of API keys, the namespaces of internal callers, and all anonymous callers together, so that none of them can
// block another's calls. ok is false if the principal's namespace is not known.
func (p *Principal) OrderingKey(key string) (hash uint64, ok bool) {
	kind := p.Kind()
	scope := p.KeyHolder
	switch {
	case scope != "": // the holder is the same from every address
		kind = wire.CallerKind_CALLER_KIND_KEY
	case p.isTrustedReplica():
		scope, ok = p.directory.DataNamespaceOf(p.Addr)
		if !ok {
			return 0, false
		}
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(scope), scope, key))
	// The kind keeps the hash from being 0, and from colliding with one of another kind of caller.
	return binary.BigEndian.Uint64(sum[:])<<2 | uint64(kind), true
}
