package eventloop_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
)

// testEdge extends a test edge with the client helpers of these tests.
type testEdge struct{ *edgetest.Edge }

// startEdge starts an edge in front of the replicas at the given addresses.
func startEdge(t testing.TB, config edgetest.Config, replicaAddrs ...string) *testEdge {
	t.Helper()
	return &testEdge{edgetest.Start(t, config, replicaAddrs...)}
}

// startDefaultEdge is startEdge with the default options. useFastPath enables the edge's own HTTP/1 parser
// and its event loop.
func startDefaultEdge(t testing.TB, useFastPath bool, replicaAddrs ...string) *testEdge {
	t.Helper()
	return startEdge(t, edgetest.Config{FastPath: useFastPath}, replicaAddrs...)
}
