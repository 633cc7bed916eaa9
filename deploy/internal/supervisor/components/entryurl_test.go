package components

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestEntryURL(t *testing.T) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	writeCertificate := func(name string, addresses ...net.IP) string {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{name}, IPAddresses: addresses}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "tls.crt")
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for name, test := range map[string]struct{ certificateFile, want string }{
		"no certificate":             {"", "http://127.0.0.1:30021"},
		"valid for 127.0.0.1":        {writeCertificate("localhost", net.IPv4(127, 0, 0, 1)), "https://127.0.0.1:30021"},
		"valid only for localhost":   {writeCertificate("localhost"), "https://localhost:30021"},
		"valid for another host":     {writeCertificate("faas.example.com"), "https://127.0.0.1:30021"},
		"a file that cannot be read": {"/nowhere/tls.crt", "https://127.0.0.1:30021"},
		// os.Args[0], the test binary, serves as a readable file that is not PEM.
		"a file without certificates": {os.Args[0], "https://127.0.0.1:30021"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := entryURL(30021, test.certificateFile); got != test.want {
				t.Errorf("entry %s, want %s", got, test.want)
			}
		})
	}
}
