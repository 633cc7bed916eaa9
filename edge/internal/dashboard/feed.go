// Package dashboard produces the data for the edge's dashboard. A Collector builds snapshots of all
// functions, and a Feed streams them as server-sent events to viewers, the browsers that show the dashboard:
// first a full snapshot, then deltas. A HealthChecker uses the same data to report health issues to one-off
// callers. Nothing is collected while there are no viewers.
package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// snapshotInterval limits the feed to four messages a second.
	snapshotInterval = 250 * time.Millisecond
	// pingInterval is the maximum time between two messages, so that viewers can detect a dead stream.
	pingInterval = time.Second
)

// ErrShutdown is returned by Subscribe when the edge shuts down. Viewers should reconnect to another edge.
var ErrShutdown = errors.New("the edge is shutting down")

// Feed broadcasts one stream of server-sent events to all viewers. Create it with NewFeed.
type Feed struct {
	collect           func(now time.Time) Snapshot
	poll              func(context.Context) // fetches what collect needs; runs while there are viewers
	firstViewerJoined notify.Signal         // signaled when the number of viewers rises from zero
	done              chan struct{}         // closed when Run ends

	mu          sync.Mutex // guards the fields below
	viewerCount int
	latestFrame *frame
}

// frame is one update of the dashboard, encoded once for all viewers.
type frame struct {
	sequence      uint64
	deltaEvent    []byte        // for viewers that have received the previous frame
	snapshotEvent func() []byte // for all other viewers; nil until there is a snapshot
	superseded    chan struct{} // closed when there is a newer frame
}

// NewFeed returns a feed of the snapshots from collect, which it calls from one goroutine. While there are
// viewers, poll runs concurrently.
func NewFeed(collect func(now time.Time) Snapshot, poll func(context.Context)) *Feed {
	return &Feed{
		collect:           collect,
		poll:              poll,
		firstViewerJoined: notify.NewSignal(),
		done:              make(chan struct{}),
		latestFrame:       &frame{superseded: make(chan struct{})},
	}
}

// Run publishes snapshots whenever there are viewers, until ctx is done. Call it once.
func (f *Feed) Run(ctx context.Context) {
	defer close(f.done)
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.firstViewerJoined:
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
	var lastSnapshot Snapshot
	var lastSentAt time.Time
	for f.hasViewers() {
		now := time.Now()
		snapshot := f.collect(now)
		changes, changed := snapshot.diff(lastSnapshot)
		if changed || now.Sub(lastSentAt) >= pingInterval {
			eventName := "change"
			if !changed {
				eventName = "ping"
			}
			// "whole" is the protocol's name for the event that carries a full snapshot.
			f.publishFrame(encodeEvent(eventName, changes), func() []byte { return encodeEvent("whole", snapshot) })
			lastSnapshot = snapshot
			lastSentAt = now
		}
		select {
		case <-tick.C:
		case <-f.firstViewerJoined: // the viewers were replaced since the last tick; the new one needs a frame now
			lastSentAt = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

func (f *Feed) hasViewers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.viewerCount > 0
}

func (f *Feed) publishFrame(changes []byte, encodeSnapshot func() []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	previousFrame := f.latestFrame
	f.latestFrame = &frame{
		sequence:      previousFrame.sequence + 1,
		deltaEvent:    changes,
		snapshotEvent: sync.OnceValue(encodeSnapshot),
		superseded:    make(chan struct{}),
	}
	close(previousFrame.superseded)
}

// Subscribe calls write with each message until ctx is done, write fails or the edge shuts down. A viewer that
// misses a frame gets the latest full snapshot instead, so messages never queue up.
func (f *Feed) Subscribe(ctx context.Context, write func([]byte) error) error {
	f.addViewer()
	defer f.removeViewer()
	var lastSentSequence uint64
	for {
		f.mu.Lock()
		newest := f.latestFrame
		f.mu.Unlock()
		if newest.snapshotEvent != nil && newest.sequence != lastSentSequence {
			message := newest.deltaEvent
			if lastSentSequence == 0 || newest.sequence != lastSentSequence+1 {
				message = newest.snapshotEvent()
			}
			if err := write(message); err != nil {
				return fmt.Errorf("writing to a viewer: %w", err)
			}
			lastSentSequence = newest.sequence
		}
		select {
		case <-newest.superseded:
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
	if f.viewerCount == 0 { // nothing was published while there were no viewers, so discard the last frame
		f.latestFrame = &frame{sequence: f.latestFrame.sequence + 1, superseded: make(chan struct{})}
		f.firstViewerJoined.Send()
	}
	f.viewerCount++
}

func (f *Feed) removeViewer() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewerCount--
}

// encodeEvent encodes a server-sent event. Compact JSON has no line breaks, so it fits in one data line.
func encodeEvent(eventName string, data any) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "event: %s\ndata: ", eventName)
	body, err := json.Marshal(data)
	if err != nil { // a bug; the dashboard will report a broken stream
		return []byte(": " + err.Error() + "\n\n")
	}
	b.Write(body)
	b.WriteString("\n\n")
	return b.Bytes()
}
