package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// refusedFor is how long a worker at another edge is not asked again after it took no call.
const refusedFor = 100 * time.Millisecond

// Carrier reaches every replica. It implements upstream.Carrier, and is safe for concurrent use.
type Carrier struct {
	Hub *Hub
	// Listening reaches the replicas that are no workers, and Peers reaches other edges.
	Listening, Peers upstream.Carrier
	// Token is what edges show each other.
	Token string

	kind kind // event if the carrier is for events only

	mu      sync.Mutex
	refused map[string]time.Time // by the id of a worker: until when
}

// ForEvents returns a carrier for events, which also reaches workers that answer no ping.
func (c *Carrier) ForEvents() *Carrier {
	return &Carrier{Hub: c.Hub, Listening: c.Listening, Peers: c.Peers, Token: c.Token, kind: event}
}

// Open implements upstream.Carrier.
//
//nolint:wrapcheck // a carrier's error is that of the call
func (c *Carrier) Open(ctx context.Context, address string, want upstream.Connection) (upstream.Exchange, error) {
	id, edge, isWorker := replica.WorkerAt(address)
	if !isWorker {
		return c.Listening.Open(ctx, address, want)
	}
	if local := c.Hub.find(id); local != nil {
		return local.open(c.kind)
	}
	if edge == "" || c.refuses(id) {
		return nil, upstream.NotConnected(errNotTaken)
	}
	if want == upstream.Sure {
		want = upstream.Any // an edge closes no used connection at will
	}
	x, err := c.Peers.Open(ctx, edge, want)
	if err != nil {
		return nil, err
	}
	return &relayed{Exchange: x, carrier: c, id: id, answered: make(chan struct{})}, nil
}

// GRPC implements upstream.Carrier.
func (c *Carrier) GRPC(request *http.Request) (*http.Response, error) {
	if _, _, isWorker := replica.WorkerAt(request.URL.Host); isWorker {
		return nil, errors.New("a worker takes no gRPC")
	}
	return c.Listening.GRPC(request) //nolint:wrapcheck // a carrier's error is that of the call
}

func (c *conn) open(k kind) (upstream.Exchange, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takes(k) {
		return nil, upstream.NotConnected(errNotTaken)
	}
	return c.newCall(), nil
}

func (c *Carrier) refuses(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	until, ok := c.refused[id]
	return ok && time.Now().Before(until)
}

func (c *Carrier) refuse(id string) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused == nil {
		c.refused = map[string]time.Time{}
	}
	maps.DeleteFunc(c.refused, func(_ string, until time.Time) bool { return now.After(until) })
	c.refused[id] = now.Add(refusedFor)
}

// relayed is the exchange with a worker at another edge.
type relayed struct {
	upstream.Exchange
	carrier *Carrier
	id      string

	answered chan struct{} // closed when response or failure is set
	response *http.Response
	failure  error
}

// Send implements upstream.Exchange. It returns when the other edge has said whether the worker takes the call, so a
// call that is not taken can go to another worker with its whole body.
func (x *relayed) Send(h upstream.Head) (sent bool, err error) {
	streams, fields, asked := h.Length != 0 && h.Body == nil, h.Fields, h.Host+" "+h.Target
	h.Target, h.Host, h.Upgrade, h.Trailer = "/"+x.id, "edge", "", nil
	h.Fields = func(yield func(name, value string)) {
		yield(headerToken, x.carrier.Token)
		yield(headerAsked, url.QueryEscape(asked))
		if streams {
			yield(headerStreams, "true")
		}
		if fields == nil {
			return
		}
		fields(func(name, value string) {
			if name != "Expect" {
				yield(name, value)
			}
		})
	}
	if sent, err = x.Exchange.Send(h); err != nil {
		return sent, err //nolint:wrapcheck // a carrier's error is that of the call
	}
	if streams {
		taken := make(chan struct{})
		go x.await(sync.OnceFunc(func() { close(taken) }))
		select {
		case <-taken:
			return true, nil
		case <-x.answered:
		}
	} else {
		x.await(func() {})
	}
	if errors.Is(x.failure, errNotTaken) {
		x.carrier.refuse(x.id)
		return false, x.failure
	}
	return true, nil
}

// await reads the head of the other edge's answer.
func (x *relayed) await(taken func()) {
	defer close(x.answered)
	//nolint:bodyclose // the caller of Answer gets the body
	x.response, x.failure = x.Exchange.Answer(func(*http.Response) { taken() })
	if x.failure != nil {
		return
	}
	switch outcome := x.response.Header.Get(headerOutcome); outcome {
	case outcomeAnswered:
		delete(x.response.Header, headerOutcome)
	case outcomeGone:
		x.failure = errGone
	case outcomeInvalid:
		x.failure = fmt.Errorf("the worker's edge has read the answer: %w", upstream.ErrHeader)
	case outcomeFailed:
		x.failure = errGaveUp
	default: // the answer is the other edge's own
		x.failure = errNotTaken
	}
}

// Answer implements upstream.Exchange.
func (x *relayed) Answer(func(*http.Response)) (*http.Response, error) {
	<-x.answered
	if x.failure != nil {
		return nil, x.failure
	}
	return x.response, nil
}

// Silent implements upstream.Exchange.
func (x *relayed) Silent() bool { return errors.Is(x.failure, errGone) || x.Exchange.Silent() }
