package queueclient

import (
	"context"
	"crypto/tls"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// searchTimeout bounds one round of asking the nodes for their leader.
	searchTimeout = 500 * time.Millisecond
	// distrustPeriod is how long after a node has failed we ignore other nodes that still name it as leader.
	distrustPeriod = time.Second
)

// leaderFinder caches the URL of the queue's Raft leader. When that is unknown, it asks all nodes
// concurrently, so that a dead or paused node causes no delay.
type leaderFinder struct {
	client *Client

	mu        sync.Mutex // guards the fields below; never held during an RPC
	leaderURL string     // the last known leader; empty if unknown
	// distrustedUntil maps the URL of a recently failed node to the end of its distrustPeriod.
	distrustedUntil map[string]time.Time
	search          *leaderSearch // nil unless a search is in progress
}

// A leaderSearch is one round of asking all nodes. Concurrent callers of find share it.
type leaderSearch struct {
	done chan struct{}
	url  string // valid once done is closed; empty if no node named a leader
}

// find returns the cached leader URL, or searches for it. It returns ErrNoLeader if the search finds none.
func (f *leaderFinder) find(ctx context.Context) (string, error) {
	f.mu.Lock()
	if f.leaderURL != "" {
		defer f.mu.Unlock()
		return f.leaderURL, nil
	}
	s := f.search
	if s == nil {
		s = &leaderSearch{done: make(chan struct{})}
		if !f.client.startGoroutine(func() { f.runSearch(s) }) {
			f.mu.Unlock()
			return "", ErrClosed
		}
		f.search = s
	}
	f.mu.Unlock()
	select {
	case <-s.done:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if s.url == "" {
		return "", ErrNoLeader
	}
	return s.url, nil
}

// runSearch asks all nodes for their leader. The first credible response wins, and the other requests are
// canceled.
func (f *leaderFinder) runSearch(s *leaderSearch) {
	ctx, cancel := context.WithTimeout(f.client.lifetimeCtx, searchTimeout)
	var probes sync.WaitGroup
	leaders := make(chan string)
	for _, url := range f.client.options.Endpoints {
		probes.Go(func() {
			resp, err := f.client.node(url).queue.Cluster(ctx, connect.NewRequest(&wire.ClusterRequest{}))
			if err != nil || resp.Msg.GetLeaderApi() == "" {
				return
			}
			leader := nodeURL(resp.Msg.GetLeaderApi(), f.client.options.TLS)
			if f.isCredibleLeader(leader, resp.Msg.GetLeader() == resp.Msg.GetNode()) {
				select {
				case leaders <- leader:
				case <-ctx.Done():
				}
			}
		})
	}
	go func() { // ends when all probes have, which the loop below waits for
		probes.Wait()
		close(leaders)
	}()
	leaderURL := <-leaders
	cancel()
	for range leaders { // wait for the remaining probes
	}
	f.mu.Lock()
	f.search = nil
	if leaderURL != "" {
		f.leaderURL = leaderURL
	}
	f.mu.Unlock()
	s.url = leaderURL
	close(s.done)
}

// isCredibleLeader reports whether to accept url as the leader. A node that failed recently is accepted only if it
// names itself as leader, because the other nodes may not have noticed its failure yet.
func (f *leaderFinder) isCredibleLeader(url string, selfReported bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return selfReported || time.Now().After(f.distrustedUntil[url])
}

// followRedirect handles a NotLeader response from the node at fromURL. leaderAddress is the address of the
// leader that the response named, or empty if it named none.
func (f *leaderFinder) followRedirect(fromURL, leaderAddress string) {
	url := ""
	if leaderAddress != "" {
		url = nodeURL(leaderAddress, f.client.options.TLS)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaderURL != fromURL && f.leaderURL != "" {
		return // another caller has already found a different leader
	}
	if url == fromURL || time.Now().Before(f.distrustedUntil[url]) {
		url = ""
	}
	f.leaderURL = url
}

// markFailed stops using url as the leader. For distrustPeriod, other nodes that name url as leader are
// ignored.
func (f *leaderFinder) markFailed(url string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leaderURL == url {
		f.leaderURL = ""
	}
	if len(f.distrustedUntil) >= maxNodes {
		clear(f.distrustedUntil)
	}
	f.distrustedUntil[url] = time.Now().Add(distrustPeriod)
}

// markLeader records that the node at url has responded as leader.
func (f *leaderFinder) markLeader(url string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leaderURL = url
	delete(f.distrustedUntil, url)
}

// nodeURL converts a configured endpoint or a node's host:port to a URL. With TLS, the scheme is always
// https.
func nodeURL(address string, tlsConfig *tls.Config) string {
	_, host, hasScheme := strings.Cut(address, "://")
	switch {
	case tlsConfig == nil && hasScheme:
		return strings.TrimRight(address, "/")
	case tlsConfig == nil:
		return "http://" + address
	case hasScheme:
		address = strings.TrimRight(host, "/")
	}
	return "https://" + address
}

// retryDelay returns the delay before the next attempt after failureCount failed ones.
func retryDelay(failureCount int) time.Duration {
	return backoff.Delay(failureCount+1, minBackoff, maxBackoff)
}
