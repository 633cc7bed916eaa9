package components

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// tlsCertFileEnvVar names the environment variable with the certificate file of the edges. If it is set, their public
// listeners accept only TLS.
const tlsCertFileEnvVar = "EDGE_TLS_CERT_FILE"

// entryURL returns the URL of a port of the first edge that serves what its public port serves.
// With a certificate it uses https, and the host "localhost" if the certificate is valid for
// that name but not for 127.0.0.1.
func entryURL(port int, certificateFile string) string {
	scheme, host := "http", "127.0.0.1"
	if certificateFile != "" {
		scheme = "https"
		if c := readCertificate(certificateFile); c != nil && c.VerifyHostname(host) != nil &&
			c.VerifyHostname("localhost") == nil {
			host = "localhost"
		}
	}
	return scheme + "://" + net.JoinHostPort(host, strconv.Itoa(port))
}

// readCertificate returns the first certificate of a PEM file, or nil on any error. The edge reports the
// error when it reads the file itself.
func readCertificate(file string) *x509.Certificate {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil
	}
	return c
}

// makeFileVarsAbsolute makes the paths in *_FILE variables absolute, because the edge, queue and scaler
// processes run in another working directory than the supervisor.
func makeFileVarsAbsolute(env map[string]string) {
	for name, value := range env {
		if strings.HasSuffix(name, "_FILE") && value != "" {
			if path, err := filepath.Abs(value); err == nil {
				env[name] = path
			}
		}
	}
}
