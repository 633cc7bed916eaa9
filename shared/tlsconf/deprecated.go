package tlsconf

import (
	"crypto/tls"
	"log/slog"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// Replace atomically replaces a file with one that only its owner can read.
//
// Deprecated: Use [atomicfile.Write].
func Replace(path string, content []byte) error { return atomicfile.Write(path, content) }

// Carries reports whether the peer of a connection presented a certificate with the DNS name. It is the
// former name of PeerHasName.
//
// Deprecated: Use PeerHasName.
func Carries(s *tls.ConnectionState, name string) bool {
	return PeerHasName(s, name)
}

// OpenSite loads a PEM certificate chain and its key. It is the former name of OpenPublicCertificate.
//
// Deprecated: Use OpenPublicCertificate.
func OpenSite(certFile, keyFile string, log *slog.Logger) (*Site, error) {
	return OpenPublicCertificate(certFile, keyFile, log)
}
