package queueclient

import (
	"net/http"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A Pool sends RPCs over HTTP/1.1, which takes much less CPU time than HTTP/2, but a connection for each RPC in
// progress. Beyond these limits, RPCs therefore share an HTTP/2 connection.
const (
	maxPooledCalls = 64
	// maxPooledDownloads is low because a download whose caller is slow fills megabytes of socket buffers.
	maxPooledDownloads = 8
	// MaxPoolConns is the most connections that a Client's four batchers, calls and downloads use at once.
	MaxPoolConns = 4*wire.MaxBatchesInFlight + maxPooledCalls + maxPooledDownloads
)

// Pool is an HTTP/1.1 client for batches, downloads of files, and all other RPCs to the leader that do not wait.
type Pool interface {
	// Do is like that of http.Client. It must fail a read that gets no data for SilenceTimeout, and must call the
	// GotConn hook of the request's trace if the request may have reached the node.
	Do(*http.Request) (*http.Response, error)
	Close()
}

// poolQuota limits the RPCs of one kind that use the Pool at once. It holds a value for each.
type poolQuota chan struct{}

// choose returns the clients of n that use the Pool if the quota allows that, and otherwise n. The caller must call
// release when its RPC has ended.
func (q poolQuota) choose(n *node) (chosen *node, release func()) {
	select {
	case q <- struct{}{}:
		return n.pooled, func() { <-q }
	default:
		return n, func() {}
	}
}
