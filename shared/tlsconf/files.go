// Package tlsconf provides mutual TLS between the programs, and the certificate of the public port.
//
// A program's certificate, key and trusted CAs are read from its secrets directory, and reloaded when the
// files change. Both sides of every internal connection present a certificate. Its DNS names identify the
// peer by role (such as `edge`) or by queue node name. They never name the address, which proves nothing for
// pods or loopback. Internal links use TLS 1.3 only, without session tickets: connections are long-lived, and
// each new one is verified against the current files.
package tlsconf

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// Names of the files in the secrets directory. TLS is on if all three exist, and off if none does.
const (
	CAFile   = "ca.crt"  // the trusted CAs in PEM format; several during a CA rotation
	CertFile = "tls.crt" // this program's certificate and any intermediates, in PEM format
	KeyFile  = "tls.key" // its key, in PEM format
)

const (
	// reloadInterval is how often the files are checked for changes.
	reloadInterval = 2 * time.Second
	// A warning is logged when less than 1/expiryWarningDivisor of a certificate's validity period remains.
	expiryWarningDivisor = 10
	// rejectionLogInterval is the minimum time between two log lines about rejected peers.
	rejectionLogInterval = time.Second
)

// Files holds a program's certificate, key and trusted CAs. The TLS configurations that it returns always use
// the most recently loaded files. It is safe for concurrent use.
type Files struct {
	dir string
	// requiredNames are the DNS names that this program's own certificate must have.
	requiredNames []string
	log           *slog.Logger
	current       atomic.Pointer[credentials]
	rejectionLogs *rate.Limiter

	mu                     sync.Mutex   // guards the fields below
	lastReloadError        string       // the last error logged; empty after a successful reload
	expiryWarnedFor        *credentials // the credentials whose expiry was already logged
	unloggedRejectionCount int          // rejected peers that were not logged since the last that was
}

// credentials is a validated snapshot of the three files.
type credentials struct {
	// fileContents holds CAFile, CertFile and KeyFile, in that order.
	fileContents [3]string
	certificate  tls.Certificate // its Leaf field is always set
	roots        *x509.CertPool
}

// Open loads the files in dir. It returns nil and no error if dir is "" or has none of the files, which means
// that TLS is off. The certificate must have all of requiredNames: every peer would reject it otherwise, so
// it is better to fail at startup.
func Open(dir string, log *slog.Logger, requiredNames ...string) (*Files, error) {
	if dir == "" {
		return nil, nil
	}
	var missingFiles []string
	for _, name := range []string{CAFile, CertFile, KeyFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
			missingFiles = append(missingFiles, name)
		}
	}
	if len(missingFiles) == 3 {
		return nil, nil
	}
	if len(missingFiles) > 0 {
		return nil, fmt.Errorf(
			"reading the certificates in %s: %s is missing: provide all of %s, %s and %s to enable TLS, or none to disable it",
			dir, strings.Join(missingFiles, " and "), CAFile, CertFile, KeyFile)
	}
	f := &Files{
		dir:           dir,
		requiredNames: requiredNames,
		log:           log,
		rejectionLogs: rate.NewLimiter(rate.Every(rejectionLogInterval), 1),
	}
	if _, err := f.Reload(); err != nil {
		return nil, err
	}
	leaf := f.current.Load().certificate.Leaf
	log.Info("internal connections use TLS", "names", leaf.DNSNames, "until", leaf.NotAfter)
	return f, nil
}

// Reload loads the files if they have changed, and reports whether they replaced earlier ones. After an
// error, the previous ones stay in use: files are replaced one at a time, and a certificate that does not
// match its key or its CAs would cut the program off.
func (f *Files) Reload() (changed bool, err error) {
	var content [3]string
	for i, name := range []string{CAFile, CertFile, KeyFile} {
		content[i], err = secretfile.Read(f.dir, name)
		if err != nil {
			return false, err
		}
	}
	previous := f.current.Load()
	if previous != nil && previous.fileContents == content {
		return false, nil
	}
	creds, err := parseCredentials(content, f.requiredNames)
	if err != nil {
		return false, fmt.Errorf("reading the certificates in %s: %w", f.dir, err)
	}
	f.current.Store(creds)
	return previous != nil, nil
}

// parseCredentials parses the contents of CAFile, CertFile and KeyFile, in that order. The certificate must
// chain to the CAs for both server and client use, and have all of requiredNames.
func parseCredentials(content [3]string, requiredNames []string) (*credentials, error) {
	creds := &credentials{fileContents: content, roots: x509.NewCertPool()}
	if !creds.roots.AppendCertsFromPEM([]byte(content[0])) {
		return nil, fmt.Errorf("%s contains no PEM certificate", CAFile)
	}
	var err error
	creds.certificate, err = tls.X509KeyPair([]byte(content[1]), []byte(content[2]))
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", CertFile, KeyFile, err)
	}
	chain := []*x509.Certificate{creds.certificate.Leaf}
	for _, raw := range creds.certificate.Certificate[1:] {
		intermediate, err := x509.ParseCertificate(raw)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", CertFile, err)
		}
		chain = append(chain, intermediate)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := verifyChain(chain, creds.roots, usage); err != nil {
			return nil, fmt.Errorf("verifying %s against %s: %w", CertFile, CAFile, err)
		}
	}
	for _, name := range requiredNames {
		if !hasAnyName(creds.certificate.Leaf, []string{name}) {
			return nil, fmt.Errorf("%s has the DNS names %q, but this program needs %q",
				CertFile, creds.certificate.Leaf.DNSNames, name)
		}
	}
	return creds, nil
}

// Run reloads the files periodically until ctx is done, and logs changes, errors and an approaching expiry.
func (f *Files) Run(ctx context.Context) error {
	tick := notify.NewTicker(reloadInterval)
	defer tick.Stop()
	for {
		f.reloadAndLog()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (f *Files) reloadAndLog() {
	changed, err := f.Reload()
	creds := f.current.Load()
	leaf := creds.certificate.Leaf
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err != nil && err.Error() != f.lastReloadError:
		f.lastReloadError = err.Error()
		f.log.Warn("changed certificates cannot be used; keeping the previous ones", "err", err)
	case err == nil:
		f.lastReloadError = ""
	}
	if changed {
		f.log.Info("certificates reloaded", "names", leaf.DNSNames, "until", leaf.NotAfter)
	}
	if remainingValidity := time.Until(leaf.NotAfter); remainingValidity < leaf.NotAfter.Sub(
		leaf.NotBefore)/expiryWarningDivisor &&
		f.expiryWarnedFor != creds {
		f.expiryWarnedFor = creds
		f.log.Warn("the certificate expires soon: replace tls.crt and tls.key; no restart is needed", "until", leaf.NotAfter)
	}
}

// NotAfter returns when the current certificate expires.
func (f *Files) NotAfter() time.Time { return f.current.Load().certificate.Leaf.NotAfter }

// Server returns a configuration for listeners. A client's certificate must have one of the DNS names that
// allowedNames returns. It is called for each connection.
func (f *Files) Server(allowedNames func() []string) *tls.Config {
	return f.newConfig(allowedNames, x509.ExtKeyUsageClientAuth)
}

// Client returns a configuration for dialing. The server's certificate must have one of the DNS names that
// allowedNames returns, regardless of the address dialed.
func (f *Files) Client(allowedNames func() []string) *tls.Config {
	return f.newConfig(allowedNames, x509.ExtKeyUsageServerAuth)
}

// Mesh returns one configuration that serves as both client and server, for peers that dial one another.
func (f *Files) Mesh(allowedNames func() []string) *tls.Config {
	return f.newConfig(allowedNames, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

// Names adapts a fixed list of names for Server, Client and Mesh.
func Names(names ...string) func() []string { return func() []string { return names } }

func (f *Files) newConfig(allowedNames func() []string, usages ...x509.ExtKeyUsage) *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &f.current.Load().certificate, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &f.current.Load().certificate, nil
		},
		// The standard verification uses a fixed CA pool and the dialed host name. VerifyConnection replaces
		// it on both sides and for every connection, with the current pool and the expected names.
		InsecureSkipVerify:     true,
		ClientAuth:             tls.RequireAnyClientCert,
		VerifyConnection:       func(s tls.ConnectionState) error { return f.verifyPeer(s, allowedNames(), usages) },
		SessionTicketsDisabled: true,
		// Go starts a connection with small TLS records so that browsers get a first byte sooner. Between our
		// programs they would only add writes.
		DynamicRecordSizingDisabled: true,
	}
}

// verifyPeer returns an error unless the peer's certificate chains to a currently trusted CA and has one of
// allowedNames.
func (f *Files) verifyPeer(s tls.ConnectionState, allowedNames []string, usages []x509.ExtKeyUsage) error {
	if len(s.PeerCertificates) == 0 {
		return errors.New("the peer presented no certificate")
	}
	leaf := s.PeerCertificates[0]
	err := verifyChain(s.PeerCertificates, f.current.Load().roots, usages...)
	if err == nil && !hasAnyName(leaf, allowedNames) {
		err = fmt.Errorf("its certificate has the DNS names %q, expected one of %q", leaf.DNSNames, allowedNames)
	}
	if err != nil {
		err = fmt.Errorf("refusing a peer: %w", err)
		f.logRejection(leaf, err)
	}
	return err
}

// logRejection logs a rejected peer. It is rate-limited, so that a peer that keeps dialing cannot fill the
// disk.
func (f *Files) logRejection(leaf *x509.Certificate, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.rejectionLogs.Allow() {
		f.unloggedRejectionCount++
		return
	}
	f.log.Warn("peer certificate rejected", "names", leaf.DNSNames, "until", leaf.NotAfter, "err", err,
		"unlogged", f.unloggedRejectionCount)
	f.unloggedRejectionCount = 0
}

// verifyChain verifies chain, which starts with the leaf, for any of the usages.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, usages ...x509.ExtKeyUsage) error {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: usages})
	return err
}

// hasAnyName reports whether leaf has one of the DNS names. Wildcards do not match.
func hasAnyName(leaf *x509.Certificate, names []string) bool {
	return slices.ContainsFunc(leaf.DNSNames, func(certName string) bool {
		return slices.ContainsFunc(names, func(allowedName string) bool { return strings.EqualFold(certName, allowedName) })
	})
}

// PeerHasName reports whether the peer of a connection presented a certificate with the DNS name.
func PeerHasName(s *tls.ConnectionState, name string) bool {
	return s != nil && len(s.PeerCertificates) > 0 && hasAnyName(s.PeerCertificates[0], []string{name})
}
