package tlsconf

import (
	"crypto/tls"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// Replace atomically replaces a file with one that only its owner can read.
//
// Deprecated: Use [atomicfile.Write].
func Replace(path string, content []byte) error { return atomicfile.Write(path, content) }

// Carries is the former name of [PeerHasName].
//
// Deprecated: Use PeerHasName.
func Carries(s *tls.ConnectionState, name string) bool {
	return PeerHasName(s, name)
}
