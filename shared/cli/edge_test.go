package cli_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/cli"
)

func TestNewEdgeParsesAddress(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"localhost:30021": "http://localhost:30021", "[::1]:5001/": "http://[::1]:5001",
		"faas.example:443": "https://faas.example:443", "https://faas.example:8443/a": "https://faas.example:8443/a",
		"faas.example": "", "30021": "", "ftp://faas.example:21": "", "localhost:port": "",
	} {
		got := ""
		if edge, err := cli.NewEdge(address, "", nil); err == nil {
			got = edge.URL()
		}
		if got != want {
			t.Errorf("%s is %q, want %q", address, got, want)
		}
	}
}
