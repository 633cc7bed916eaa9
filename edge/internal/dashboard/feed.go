// Package dashboard tells people who look at an edge's page what its functions do: first everything, then what changed. It works only while
// somebody looks.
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
	// lookEvery is the time between two looks, so there are at most four messages a second.
	lookEvery = 250 * time.Millisecond
	// pingEvery is the longest time between two messages. A viewer who hears nothing for longer knows that the stream is dead.
	pingEvery = time.Second
)

// ErrEnded says that the edge stops, so that viewers go to another one.
var ErrEnded = errors.New("the edge stops")

// Feed sends one stream of server-sent events to all viewers. Make it with NewFeed.
type Feed struct {
	collect func(now time.Time) Snapshot
	ask     func(context.Context) // fetches what collect needs; runs while there are viewers
	came    notify.Signal         // somebody looks, and nobody did before
	ended   chan struct{}         // closed when Run ends

	mu      sync.Mutex // guards the fields below
	viewers int
	newest  *frame
}

// frame is one message, encoded once for all viewers.
type frame struct {
	number uint64
	change []byte        // what a viewer needs who has the frame before
	whole  func() []byte // what all others need; nil: nobody has looked yet
	next   chan struct{} // closed when there is a newer frame
}

// NewFeed returns a feed of the snapshots from collect. The feed calls collect from one goroutine. While there are
// viewers, ask runs concurrently.
func NewFeed(collect func(now time.Time) Snapshot, ask func(context.Context)) *Feed {
	return &Feed{
		collect: collect,
		ask:     ask,
		came:    notify.New(),
		ended:   make(chan struct{}),
		newest:  &frame{next: make(chan struct{})},
	}
}

// Run looks while there are viewers, until ctx ends. Call it once.
func (f *Feed) Run(ctx context.Context) {
	defer close(f.ended)
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.came:
			f.show(ctx)
		}
	}
}

// show publishes frames until nobody looks any more.
func (f *Feed) show(ctx context.Context) {
	asking, end := context.WithCancel(ctx)
	var asks sync.WaitGroup
	asks.Go(func() { f.ask(asking) })
	defer asks.Wait()
	defer end()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var last Snapshot
	var sentAt time.Time
	for f.watched() {
		now := time.Now()
		snapshot := f.collect(now)
		change, changed := snapshot.since(last)
		if changed || now.Sub(sentAt) >= pingEvery {
			name := "change"
			if !changed {
				name = "ping"
			}
			f.publish(event(name, change), func() []byte { return event("whole", snapshot) })
			last, sentAt = snapshot, now
		}
		select {
		case <-tick.C:
		case <-f.came: // all had left meanwhile, and who comes now has nothing to see yet
			sentAt = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

func (f *Feed) watched() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.viewers > 0
}

func (f *Feed) publish(change []byte, whole func() []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.newest
	f.newest = &frame{number: old.number + 1, change: change, whole: sync.OnceValue(whole), next: make(chan struct{})}
	close(old.next)
}

// Follow calls write with one message after another until ctx ends, write fails or the edge stops. A viewer who was too slow for a frame
// gets the newest state as a whole, so nothing piles up for anybody.
func (f *Feed) Follow(ctx context.Context, write func([]byte) error) error {
	f.join()
	defer f.leave()
	var seen uint64
	for {
		f.mu.Lock()
		newest := f.newest
		f.mu.Unlock()
		if newest.whole != nil && newest.number != seen {
			message := newest.change
			if seen == 0 || newest.number != seen+1 {
				message = newest.whole()
			}
			if err := write(message); err != nil {
				return fmt.Errorf("writing to a viewer: %w", err)
			}
			seen = newest.number
		}
		select {
		case <-newest.next:
		case <-ctx.Done():
			return ctx.Err() //nolint:wrapcheck // whose end it is
		case <-f.ended:
			return ErrEnded
		}
	}
}

func (f *Feed) join() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.viewers == 0 { // what was seen for the viewers before is old
		f.newest = &frame{number: f.newest.number + 1, next: make(chan struct{})}
		f.came.Send()
	}
	f.viewers++
}

func (f *Feed) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewers--
}

// event is a server-sent event. JSON has no line breaks of its own.
func event(name string, data any) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "event: %s\ndata: ", name)
	body, err := json.Marshal(data)
	if err != nil { // a value of ours that cannot be encoded is a bug, and the page says that the stream is broken
		return []byte(": " + err.Error() + "\n\n")
	}
	b.Write(body)
	b.WriteString("\n\n")
	return b.Bytes()
}
