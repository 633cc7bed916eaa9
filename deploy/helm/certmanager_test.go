package helm

import (
	"os"
	"strings"
	"testing"
)

// Since 1.18, cert-manager renews with a new key by default, and it never reissues what the old key has signed.
func TestRenewedCAKeepsItsKey(t *testing.T) {
	t.Parallel()
	for _, path := range []string{
		"slimfaas/templates/cert-manager.yaml", "../kubernetes/components/cert-manager/certificates.yaml",
	} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		_, spec, _ := strings.Cut(string(text), "isCA: true")
		spec, _, _ = strings.Cut(spec, "---")
		if want := "rotationPolicy: Never"; !strings.Contains(spec, want) {
			t.Errorf("%s: the CA's spec is %q, want it to contain %q", path, spec, want)
		}
	}
}
