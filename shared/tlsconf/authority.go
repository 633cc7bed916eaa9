package tlsconf

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// clockSkewAllowance is how far in the past a certificate's validity starts, to allow for clock skew.
const clockSkewAllowance = time.Hour

// Authority is a CA that issues certificates for local development and tests. Elsewhere, operators use their
// own CA, such as cert-manager.
type Authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	certPEM     []byte
}

// AuthorityName is the common name of each CA that NewAuthority creates.
const AuthorityName = "SlimFaas internal links"

// NewAuthority creates a self-signed CA that is valid for the given duration.
func NewAuthority(validity time.Duration) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generating the CA key: %w", err)
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          randomSerial(),
		Subject:               pkix.Name{CommonName: AuthorityName},
		NotBefore:             now.Add(-clockSkewAllowance),
		NotAfter:              now.Add(validity),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("creating the CA certificate: %w", err)
	}
	return parseAuthority(der, key)
}

// LoadAuthority reads a CA that Save has written.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("reading the CA: %w", err)
	}
	key, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("reading the CA: its key is not an ECDSA key")
	}
	return parseAuthority(pair.Certificate[0], key)
}

func parseAuthority(der []byte, key *ecdsa.PrivateKey) (*Authority, error) {
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("reading the CA: %w", err)
	}
	return &Authority{certificate: certificate, key: key, certPEM: encodePEM("CERTIFICATE", der)}, nil
}

// PEM returns the CA's certificate. To trust several CAs, concatenate their certificates in ca.crt.
func (a *Authority) PEM() []byte { return a.certPEM }

// NotAfter returns when the CA expires, and with it every certificate that it has issued.
func (a *Authority) NotAfter() time.Time { return a.certificate.NotAfter }

// Save writes the CA's certificate and key in PEM format.
func (a *Authority) Save(certFile, keyFile string) error {
	key, err := encodeKeyPEM(a.key)
	if err != nil {
		return err
	}
	return errors.Join(atomicfile.WriteSync(keyFile, key), atomicfile.WriteSync(certFile, a.certPEM))
}

// Issue returns a PEM certificate and key for the DNS names, valid until notAfter for both servers and
// clients.
func (a *Authority) Issue(notAfter time.Time, names ...string) (certificate, key []byte, err error) {
	leafKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("making the key of %q: %w", names, err)
	}
	validFrom := time.Now()
	if notAfter.Before(validFrom) {
		validFrom = notAfter
	}
	template := &x509.Certificate{
		SerialNumber:          randomSerial(),
		Subject:               pkix.Name{CommonName: names[0]},
		DNSNames:              names,
		NotBefore:             validFrom.Add(-clockSkewAllowance),
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, leafKey.Public(), a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("issuing the certificate of %q: %w", names, err)
	}
	key, err = encodeKeyPEM(leafKey)
	if err != nil {
		return nil, nil, err
	}
	return encodePEM("CERTIFICATE", der), key, nil
}

// Write issues a certificate for the DNS names, and writes ca.crt, tls.crt and tls.key to dir. bundle holds
// the PEM certificates of all CAs to trust, and becomes ca.crt; if it is nil, only this CA is trusted.
func (a *Authority) Write(dir string, bundle []byte, notAfter time.Time, names ...string) error {
	certificate, key, err := a.Issue(notAfter, names...)
	if err != nil {
		return err
	}
	if bundle == nil {
		bundle = a.certPEM
	}
	for _, f := range []struct {
		name    string
		content []byte
	}{{CAFile, bundle}, {KeyFile, key}, {CertFile, certificate}} {
		if err := atomicfile.WriteSync(filepath.Join(dir, f.name), f.content); err != nil {
			return err
		}
	}
	return nil
}

func encodeKeyPEM(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encoding a key: %w", err)
	}
	return encodePEM("PRIVATE KEY", der), nil
}

func encodePEM(blockType string, der []byte) []byte {
	var b bytes.Buffer
	_ = pem.Encode(&b, &pem.Block{Type: blockType, Bytes: der}) // writing to a buffer cannot fail
	return b.Bytes()
}

func randomSerial() *big.Int {
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // never fails
	raw[0] &= 0x7f           // positive
	return new(big.Int).SetBytes(raw[:])
}
