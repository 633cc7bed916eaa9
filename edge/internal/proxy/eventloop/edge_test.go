package eventloop_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
)

// edge extends a test edge with the client helpers of these tests.
type edge struct{ *edgetest.Edge }

// startEdge starts an edge in front of the replicas at the given addresses.
func startEdge(t testing.TB, config edgetest.Config, replicas ...string) *edge {
	t.Helper()
	return &edge{edgetest.Start(t, config, replicas...)}
}

// newEdge is startEdge with the default options. fast enables the fast path and its event loop.
func newEdge(t testing.TB, fast bool, replicas ...string) *edge {
	t.Helper()
	return startEdge(t, edgetest.Config{FastPath: fast}, replicas...)
}
