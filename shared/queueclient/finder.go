package queueclient

import (
	"context"
	"crypto/tls"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// probeTimeout bounds one round of asking the nodes for their leader.
	probeTimeout = 500 * time.Millisecond
	// suspectPeriod is how long after a node's failure other nodes are not trusted when they name it as
	// leader.
	suspectPeriod = time.Second
)

// leaderFinder caches the leader's URL. When that is unknown, it asks all nodes concurrently, so that a dead
// or paused node causes no delay.
type leaderFinder struct {
	client *Client

	mu           sync.Mutex // guards the fields below; never held during an RPC
	hint         string     // URL of the last known leader; empty if unknown
	suspectUntil map[string]time.Time
	search       *leaderSearch // nil unless a search is in progress
}

// A leaderSearch is one round of asking all nodes. Concurrent callers of find share it.
type leaderSearch struct {
	done chan struct{}
	url  string // valid once done is closed; empty if no node named a leader
}

// find returns the cached leader URL, or searches for it. It returns ErrNoLeader if the search finds none.
func (f *leaderFinder) find(ctx context.Context) (string, error) {
	f.mu.Lock()
	if f.hint != "" {
		defer f.mu.Unlock()
		return f.hint, nil
	}
	s := f.search
	if s == nil {
		s = &leaderSearch{done: make(chan struct{})}
		if !f.client.spawn(func() { f.runSearch(s) }) {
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
	ctx, cancel := context.WithTimeout(f.client.lifetime, probeTimeout)
	var probes sync.WaitGroup
	leaders := make(chan string)
	for _, url := range f.client.options.Endpoints {
		probes.Go(func() {
			resp, err := f.client.node(url).queue.Cluster(ctx, connect.NewRequest(&wire.ClusterRequest{}))
			if err != nil || resp.Msg.GetLeaderApi() == "" {
				return
			}
			leader := nodeURL(resp.Msg.GetLeaderApi(), f.client.options.TLS)
			if f.isCredible(leader, resp.Msg.GetLeader() == resp.Msg.GetNode()) {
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
	found := <-leaders
	cancel()
	for range leaders { // wait for the remaining probes
	}
	f.mu.Lock()
	f.search = nil
	if found != "" {
		f.hint = found
	}
	f.mu.Unlock()
	s.url = found
	close(s.done)
}

// isCredible reports whether to accept url as the leader. A node that failed recently is accepted only on its
// own report.
func (f *leaderFinder) isCredible(url string, selfReported bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return selfReported || time.Now().After(f.suspectUntil[url])
}

// followHint handles a NotLeader response from the node at from. leaderAPI is the leader that it named, if
// any.
func (f *leaderFinder) followHint(from, leaderAPI string) {
	url := ""
	if leaderAPI != "" {
		url = nodeURL(leaderAPI, f.client.options.TLS)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hint != from && f.hint != "" {
		return // another caller has already found a different leader
	}
	if url == from || time.Now().Before(f.suspectUntil[url]) {
		url = ""
	}
	f.hint = url
}

// markFailed forgets url as the leader, and makes it a suspect for suspectPeriod.
func (f *leaderFinder) markFailed(url string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hint == url {
		f.hint = ""
	}
	if len(f.suspectUntil) >= maxNodes {
		clear(f.suspectUntil)
	}
	f.suspectUntil[url] = time.Now().Add(suspectPeriod)
}

// markLeader records that the node at url has responded as leader.
func (f *leaderFinder) markLeader(url string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hint = url
	delete(f.suspectUntil, url)
}

// nodeURL converts a configured endpoint or a node's host:port to a URL. With TLS, the scheme is always
// https.
func nodeURL(api string, tlsConfig *tls.Config) string {
	_, host, ok := strings.Cut(api, "://")
	switch {
	case tlsConfig == nil && ok:
		return strings.TrimRight(api, "/")
	case tlsConfig == nil:
		return "http://" + api
	case ok:
		api = strings.TrimRight(host, "/")
	}
	return "https://" + api
}

// backoff returns the delay before the next attempt after n failed ones.
func backoff(n int) time.Duration { return min(minBackoff<<min(n, 10), maxBackoff) }
