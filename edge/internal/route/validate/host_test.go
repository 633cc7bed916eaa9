package validate_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestIsRebindingSafeHost(t *testing.T) {
	t.Parallel()
	for want, hosts := range map[bool][]string{
		true: {
			"", "localhost", "LOCALHOST.:30021", "a.b.localhost:1", "127.0.0.1:30021", "192.168.1.7", "[::1]:30021", "[fe80::1]",
			"host.docker.internal:30021", "host.containers.internal", "gateway.docker.internal",
		},
		false: {
			"other.example", "laptop", "laptop.local", "notlocalhost", "localhost.other.example", "127.0.0.1.other.example",
			"a.svc.other.example", "a.svc", "a.cluster.local", "wiki.internal", "host.docker.internal.other.example",
		},
	} {
		for _, host := range hosts {
			if got := validate.IsRebindingSafeHost(function.NormalizeHost(host)); got != want {
				t.Errorf("IsLocalHost(%q) = %v, want %v", host, got, want)
			}
		}
	}
}
