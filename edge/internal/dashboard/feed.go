// Package dashboard produces the data for the edge's dashboard. A Collector builds snapshots of all
// functions, and a Feed streams them to viewers as server-sent events: first a full snapshot, then deltas. A
// Checker uses the same data to report health issues to one-off callers. Nothing is collected while nobody is
// watching.
package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// snapshotInterval limits the feed to four messages a second.
	snapshotInterval = 250 * time.Millisecond
	// pingInterval is the maximum time between two messages, so that viewers can detect a dead stream.
	pingInterval = time.Second
)

// ErrShutdown is returned by Follow when the edge shuts down. Viewers should reconnect to another edge.
var ErrShutdown = errors.New("the edge is shutting down")

// Feed broadcasts one stream of server-sent events to all viewers. Create it with NewFeed.
type Feed struct {
	collect     func(now time.Time) Snapshot
	poll        func(context.Context) // fetches what collect needs; runs while there are viewers
	firstViewer notify.Signal         // signaled when the number of viewers rises from zero
	done        chan struct{}         // closed when Run ends

	mu      sync.Mutex // guards the fields below
	viewers int
	newest  *frame
}

// frame is one message, encoded once for all viewers.
type frame struct {
	number uint64
	delta  []byte        // for viewers that have the previous frame
	full   func() []byte // for all other viewers; nil until there is a snapshot
	next   chan struct{} // closed when there is a newer frame
}

// NewFeed returns a feed of the snapshots from collect, which it calls from one goroutine. While there are
// viewers, poll runs concurrently.
func NewFeed(collect func(now time.Time) Snapshot, poll func(context.Context)) *Feed {
	return &Feed{
		collect:     collect,
		poll:        poll,
		firstViewer: notify.New(),
		done:        make(chan struct{}),
		newest:      &frame{next: make(chan struct{})},
	}
}

// Run publishes snapshots whenever there are viewers, until ctx is done. Call it once.
func (f *Feed) Run(ctx context.Context) {
	defer close(f.done)
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.firstViewer:
			f.publishWhileWatched(ctx)
		}
	}
}

// publishWhileWatched publishes frames until the last viewer has left.
func (f *Feed) publishWhileWatched(ctx context.Context) {
	pollCtx, stopPolling := context.WithCancel(ctx)
	var poller sync.WaitGroup
	poller.Go(func() { f.poll(pollCtx) })
	defer poller.Wait()
	defer stopPolling()
	tick := time.NewTicker(snapshotInterval)
	defer tick.Stop()
	var last Snapshot
	var sentAt time.Time
	for f.hasViewers() {
		now := time.Now()
		snapshot := f.collect(now)
		change, changed := snapshot.diff(last)
		if changed || now.Sub(sentAt) >= pingInterval {
			name := "change"
			if !changed {
				name = "ping"
			}
			f.publishFrame(encodeEvent(name, change), func() []byte { return encodeEvent("whole", snapshot) })
			last, sentAt = snapshot, now
		}
		select {
		case <-tick.C:
		case <-f.firstViewer: // all viewers left and a new one arrived, who needs a frame now
			sentAt = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

func (f *Feed) hasViewers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.viewers > 0
}

func (f *Feed) publishFrame(change []byte, full func() []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.newest
	f.newest = &frame{number: old.number + 1, delta: change, full: sync.OnceValue(full), next: make(chan struct{})}
	close(old.next)
}

// Follow calls write with each message until ctx is done, write fails or the edge shuts down. A viewer that
// misses a frame gets the latest full snapshot instead, so messages never queue up.
func (f *Feed) Follow(ctx context.Context, write func([]byte) error) error {
	f.addViewer()
	defer f.removeViewer()
	var seen uint64
	for {
		f.mu.Lock()
		newest := f.newest
		f.mu.Unlock()
		if newest.full != nil && newest.number != seen {
			message := newest.delta
			if seen == 0 || newest.number != seen+1 {
				message = newest.full()
			}
			if err := write(message); err != nil {
				return fmt.Errorf("writing to a viewer: %w", err)
			}
			seen = newest.number
		}
		select {
		case <-newest.next:
		case <-ctx.Done():
			return ctx.Err()
		case <-f.done:
			return ErrShutdown
		}
	}
}

func (f *Feed) addViewer() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.viewers == 0 { // the last frame is stale
		f.newest = &frame{number: f.newest.number + 1, next: make(chan struct{})}
		f.firstViewer.Send()
	}
	f.viewers++
}

func (f *Feed) removeViewer() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewers--
}

// encodeEvent encodes a server-sent event. Compact JSON has no line breaks, so it fits in one data line.
func encodeEvent(name string, data any) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "event: %s\ndata: ", name)
	body, err := json.Marshal(data)
	if err != nil { // a bug; the dashboard will report a broken stream
		return []byte(": " + err.Error() + "\n\n")
	}
	b.Write(body)
	b.WriteString("\n\n")
	return b.Bytes()
}
