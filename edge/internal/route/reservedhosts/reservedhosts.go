// Package reservedhosts keeps an edge's copy of the host names that functions use or have used. The edge serves none
// of its own routes under them (ADR 69).
package reservedhosts

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	watchDuration = 30 * time.Second
	// firstReadTimeout is how long a starting edge waits for the queue's leader before it asks the other nodes.
	firstReadTimeout = time.Second
	// minReadInterval lets a burst of changes share one read, and spaces out retries.
	minReadInterval = 100 * time.Millisecond
)

// Queue is the part of queueclient.Client that a List uses.
type Queue interface {
	WatchHosts(context.Context, *wire.WatchHostsRequest) (*wire.WatchHostsResponse, error)
	StaleHosts(context.Context) (*wire.WatchHostsResponse, error)
}

// List holds the reserved names and wildcards. It is safe for concurrent use.
type List struct {
	patterns atomic.Pointer[map[string]bool] // a wildcard is stored without its star, as in ".example.com"
	loaded   chan struct{}
}

// New returns a List that is not loaded yet.
func New() *List { return &List{loaded: make(chan struct{})} }

// Loaded returns a channel that is closed once the list has been read.
func (l *List) Loaded() <-chan struct{} { return l.loaded }

// IsLoaded reports whether the list has been read. Until then, any host may be reserved.
func (l *List) IsLoaded() bool { return l.patterns.Load() != nil }

// Covers reports whether a normalized host name is known to be reserved.
func (l *List) Covers(host string) bool {
	patterns := l.patterns.Load()
	if patterns == nil {
		return false
	}
	for i := range len(host) {
		if (i == 0 || host[i] == '.') && (*patterns)[host[i:]] {
			return true
		}
	}
	return false
}

// Replace sets the reserved names and wildcards.
func (l *List) Replace(hosts []string) {
	patterns := make(map[string]bool, len(hosts))
	for _, host := range hosts {
		patterns[strings.TrimPrefix(host, "*")] = true
	}
	if l.patterns.Swap(&patterns) == nil {
		close(l.loaded)
	}
}

// Follow keeps the list up to date until ctx is done. While the queue is unavailable, the list stays as it is.
func (l *List) Follow(ctx context.Context, queue Queue, hasFunctionTable func() bool, log *slog.Logger) {
	var revision uint64
	for ctx.Err() == nil {
		var response *wire.WatchHostsResponse
		var err error
		if l.IsLoaded() {
			response, err = queue.WatchHosts(ctx,
				&wire.WatchHostsRequest{Known: revision, WaitMs: uint64(watchDuration.Milliseconds())})
		} else {
			response, err = readFirst(ctx, queue, hasFunctionTable())
		}
		switch {
		case err != nil:
			log.Debug("reading the reserved hosts failed", "err", err)
		case !l.IsLoaded() || response.GetRevision() != revision:
			revision = response.GetRevision()
			l.Replace(response.GetHosts())
		}
		notify.Sleep(ctx, minReadInterval)
	}
}

// readFirst reads the list for a starting edge, which must be able to serve without the queue's leader. Nodes that
// have just restarted may lack recent hosts, but then there is no function table yet either.
func readFirst(ctx context.Context, queue Queue, hasFunctionTable bool) (*wire.WatchHostsResponse, error) {
	leaderCtx, cancel := context.WithTimeout(ctx, firstReadTimeout)
	defer cancel()
	response, err := queue.WatchHosts(leaderCtx, &wire.WatchHostsRequest{})
	if err != nil && hasFunctionTable {
		return queue.StaleHosts(ctx)
	}
	return response, err
}
