package tlsconf

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/filepoll"
)

// PublicCertificate is the server certificate of a public port, which does not ask clients for
// certificates. Its files are reloaded when they change. It is safe for concurrent use.
type PublicCertificate struct {
	certFile, keyFile string
	log               *slog.Logger
	current           atomic.Pointer[loadedCertificate]
}

// loadedCertificate is a parsed certificate, with the file contents that it was parsed from.
type loadedCertificate struct {
	certPEM, keyPEM string
	certificate     tls.Certificate
}

// OpenPublicCertificate loads a PEM certificate chain and its key. It returns nil and no error if both file names are
// empty, which means that TLS is off.
func OpenPublicCertificate(certFile, keyFile string, log *slog.Logger) (*PublicCertificate, error) {
	if certFile == "" && keyFile == "" {
		return nil, nil
	}
	if certFile == "" || keyFile == "" {
		return nil, errors.New(
			"reading the public certificate: TLS requires both a certificate file and a key file, but only one is set")
	}
	s := &PublicCertificate{certFile: certFile, keyFile: keyFile, log: log}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	leaf := s.current.Load().certificate.Leaf
	log.Info("the public port uses TLS", "names", leaf.DNSNames, "until", leaf.NotAfter)
	s.warnIfExpiring()
	return s, nil
}

// Reload loads the files if they have changed. After an error, the previous certificate stays in use.
func (s *PublicCertificate) Reload() (changed bool, err error) {
	cert, err := os.ReadFile(s.certFile)
	if err != nil {
		return false, fmt.Errorf("reading the public certificate: %w", err)
	}
	key, err := os.ReadFile(s.keyFile)
	if err != nil {
		return false, fmt.Errorf("reading the key of the public certificate: %w", err)
	}
	previous := s.current.Load()
	if previous != nil && previous.certPEM == string(cert) && previous.keyPEM == string(key) {
		return false, nil
	}
	loaded := &loadedCertificate{certPEM: string(cert), keyPEM: string(key)}
	loaded.certificate, err = tls.X509KeyPair(cert, key)
	if err != nil {
		return false, fmt.Errorf("reading the public certificate: %s and %s: %w", s.certFile, s.keyFile, err)
	}
	s.current.Store(loaded)
	return previous != nil, nil
}

// Run reloads the files every two seconds until ctx is done. It logs an error once, and keeps the previous
// certificate.
func (s *PublicCertificate) Run(ctx context.Context) error {
	filepoll.Watch(ctx, func() error {
		changed, err := s.Reload()
		if changed {
			leaf := s.current.Load().certificate.Leaf
			s.log.Info("public certificate reloaded", "names", leaf.DNSNames, "until", leaf.NotAfter)
			s.warnIfExpiring()
		}
		return err
	}, func(err error) {
		s.log.Error("changed public certificate cannot be used; keeping the previous one", "err", err)
	})
	return nil
}

// warnIfExpiring logs a warning if less than 1/expiryWarningDivisor of the certificate's validity period
// remains.
func (s *PublicCertificate) warnIfExpiring() {
	leaf := s.current.Load().certificate.Leaf
	if remainingValidity := time.Until(leaf.NotAfter); remainingValidity < leaf.NotAfter.Sub(
		leaf.NotBefore)/expiryWarningDivisor {
		s.log.Warn("the public certificate expires soon", "until", leaf.NotAfter)
	}
}

// Config returns a configuration for TLS 1.2 and 1.3 that always presents the most recently loaded
// certificate.
func (s *PublicCertificate) Config() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &s.current.Load().certificate, nil },
	}
}
