package faults

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestTLSAtTheEdge starts the local stack with a user's certificate, given by relative paths. The stack must
// report ready without delay and with a working https address, and functions must get the same address.
func TestTLSAtTheEdge(t *testing.T) {
	harness.LimitedParallel(t)
	certSource := httptest.NewTLSServer(http.NotFoundHandler()) // only for its certificate
	t.Cleanup(certSource.Close)
	keyPair := certSource.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(keyPair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	workDir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	environment := []string{}
	for variable, block := range map[string]*pem.Block{
		"EDGE_TLS_CERT_FILE": {Type: "CERTIFICATE", Bytes: keyPair.Certificate[0]},
		"EDGE_TLS_KEY_FILE":  {Type: "PRIVATE KEY", Bytes: key},
	} {
		file := filepath.Join(dir, variable)
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
		file, err = filepath.Rel(workDir, file)
		if err != nil {
			t.Fatal(err)
		}
		environment = append(environment, variable+"="+file)
	}

	urlFile := filepath.Join(dir, "told")
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    environment,
		Functions: fmt.Sprintf(`  hello:
    command: [sh, -c, 'echo "$SLIMFAAS_URL" > %s; exec "$0"', %q]
    environment: {RECORD: %q}
    annotations: {SlimFaas/Function: "true"}
`, urlFile, harness.RecorderPath, filepath.Join(dir, "records")),
	})
	httpsURL := strings.Replace(c.URL(0), "http://", "https://", 1)
	if !strings.Contains(c.Output(), "ready "+httpsURL+"\n") {
		t.Errorf("bin/local does not report that %s is ready:\n%s", httpsURL, c.Output())
	}
	if strings.Contains(c.Output(), "not known to the edge") { // printed after ten seconds of failed checks
		t.Errorf("bin/local could not ask the edge for its functions:\n%s", c.Output())
	}
	res, err := certSource.Client().Get(httpsURL + "/function/hello/")
	if err != nil {
		t.Fatalf("calling the function: %v", err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Errorf("the function returned %d", res.StatusCode)
	}
	stackURL := fmt.Sprint("https://127.0.0.1:", c.Ports()["edge-0"]["stack"])
	if got, err := os.ReadFile(urlFile); err != nil || strings.TrimSpace(string(got)) != stackURL {
		t.Errorf("the function was given SLIMFAAS_URL=%q (%v), want %s", got, err, stackURL)
	}
	onStackPort, err := certSource.Client().Get(stackURL + "/function/hello/")
	if err != nil {
		t.Fatalf("calling the function at SLIMFAAS_URL: %v", err)
	}
	defer onStackPort.Body.Close()
	if onStackPort.StatusCode != http.StatusOK {
		t.Errorf("at SLIMFAAS_URL, the function returned %d", onStackPort.StatusCode)
	}
}
