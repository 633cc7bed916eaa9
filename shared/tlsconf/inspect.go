package tlsconf

import (
	"crypto/x509"
	"encoding/pem"
)

// Certificates returns the program's current certificate and the trusted CA at the end of its chain. If several
// trusted CAs match, it returns the one that expires last. ca is nil if none does.
func (f *Files) Certificates() (leaf, ca *x509.Certificate) {
	creds := f.current.Load()
	leaf, chain := creds.certificate.Leaf, creds.certificate.Certificate
	top, err := x509.ParseCertificate(chain[len(chain)-1])
	if err != nil {
		return leaf, nil
	}
	for block, rest := pem.Decode([]byte(creds.fileContents[0])); block != nil; block, rest = pem.Decode(rest) {
		trusted, err := x509.ParseCertificate(block.Bytes)
		if err == nil && top.CheckSignatureFrom(trusted) == nil && (ca == nil || trusted.NotAfter.After(ca.NotAfter)) {
			ca = trusted
		}
	}
	return leaf, ca
}

// Leaf returns the current certificate.
func (s *PublicCertificate) Leaf() *x509.Certificate { return s.current.Load().certificate.Leaf }
