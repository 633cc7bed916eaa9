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

// Carries is the former name of PeerHasName.
//
// Deprecated: Use PeerHasName.
func Carries(s *tls.ConnectionState, name string) bool {
	return PeerHasName(s, name)
}

// Site is the former name of PublicCertificate.
//
// Deprecated: Use PublicCertificate.
type Site = PublicCertificate

// OpenSite is the former name of OpenPublicCertificate.
//
// Deprecated: Use OpenPublicCertificate.
func OpenSite(certFile, keyFile string, log *slog.Logger) (*Site, error) {
	return OpenPublicCertificate(certFile, keyFile, log)
}
