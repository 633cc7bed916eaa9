package supervisor

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// certificateVariable makes the edges' public listeners speak TLS and nothing else.
const certificateVariable = "EDGE_TLS_CERT_FILE"

// entryURL is where the first edge answers: the address that people are shown, and that functions get as SLIMFAAS_URL. With a
// certificate it begins with https, and has the name "localhost" where the certificate is for that and not for 127.0.0.1.
func entryURL(port int, certificateFile string) string {
	scheme, host := "http", "127.0.0.1"
	if certificateFile != "" {
		scheme = "https"
		if c := certificate(certificateFile); c != nil && c.VerifyHostname(host) != nil && c.VerifyHostname("localhost") == nil {
			host = "localhost"
		}
	}
	return scheme + "://" + net.JoinHostPort(host, strconv.Itoa(port))
}

// certificate is the first one of a file. Nil: there is none, which the edge says better when it reads the file itself.
func certificate(file string) *x509.Certificate {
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

// absolute makes the paths in a program's …_FILE variables absolute: its working directory is not that of bin/local.
func absolute(env map[string]string) {
	for name, value := range env {
		if strings.HasSuffix(name, "_FILE") && value != "" {
			if path, err := filepath.Abs(value); err == nil {
				env[name] = path
			}
		}
	}
}
