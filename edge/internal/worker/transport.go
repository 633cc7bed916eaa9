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

// rejectionBackoff is how long a worker at another edge is skipped after it has rejected a call.
const rejectionBackoff = 100 * time.Millisecond

// Transport routes each call to the right kind of replica: a worker at this edge, a worker at another edge,
// or an ordinary replica. It implements upstream.Transport and is safe for concurrent use.
type Transport struct {
	Hub *Hub
	// Direct reaches the replicas that listen on a port, and Peers reaches other edges.
	Direct, Peers upstream.Transport
	// Token is the shared secret with which edges authenticate to each other.
	Token string

	kind callKind // kindEvent if the transport is only for events

	mu           sync.Mutex
	backoffUntil map[string]time.Time // by worker ID; see rejectionBackoff
}

// ForEvents returns a transport for events. Unlike c, it also reaches unresponsive workers.
func (c *Transport) ForEvents() *Transport {
	return &Transport{Hub: c.Hub, Direct: c.Direct, Peers: c.Peers, Token: c.Token, kind: kindEvent}
}

// Open implements upstream.Transport.
func (c *Transport) Open(ctx context.Context, address string, want upstream.ReusePolicy) (upstream.Exchange, error) {
	id, edge, isWorker := replica.ParseWorkerAddress(address)
	if !isWorker {
		return c.Direct.Open(ctx, address, want)
	}
	if local := c.Hub.connByID(id); local != nil {
		return local.openCall(c.kind)
	}
	if edge == "" || c.isBackingOff(id) {
		return nil, upstream.NewDialError(errNotAccepted)
	}
	if want == upstream.ReuseIfReliable {
		want = upstream.ReuseAny // an edge does not close idle connections unexpectedly
	}
	x, err := c.Peers.Open(ctx, edge, want)
	if err != nil {
		return nil, err
	}
	return &relayedCall{Exchange: x, transport: c, workerID: id, responded: make(chan struct{})}, nil
}

// GRPC implements upstream.Transport. Workers do not support gRPC.
func (c *Transport) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	if _, _, isWorker := replica.ParseWorkerAddress(request.URL.Host); isWorker {
		return nil, errors.New("a worker takes no gRPC")
	}
	return c.Direct.RoundTripGRPC(request)
}

func (c *conn) openCall(k callKind) (upstream.Exchange, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptsLocked(k) {
		return nil, upstream.NewDialError(errNotAccepted)
	}
	return c.newCall(), nil
}

func (c *Transport) isBackingOff(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	until, ok := c.backoffUntil[id]
	return ok && time.Now().Before(until)
}

func (c *Transport) startBackoff(id string) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backoffUntil == nil {
		c.backoffUntil = map[string]time.Time{}
	}
	maps.DeleteFunc(c.backoffUntil, func(_ string, until time.Time) bool { return now.After(until) })
	c.backoffUntil[id] = now.Add(rejectionBackoff)
}

// relayedCall is the upstream.Exchange with a worker that is connected to another edge.
type relayedCall struct {
	upstream.Exchange
	transport *Transport
	workerID  string

	responded chan struct{} // closed when response or failure is set
	response  *http.Response
	failure   error
}

// Send implements upstream.Exchange. It returns only once the other edge has reported whether the worker
// accepts the call, so that a rejected call can go to another worker with its body unread.
func (x *relayedCall) Send(h upstream.RequestHeader) (sent bool, err error) {
	streams, fields, target := h.Length != 0 && h.Body == nil, h.Fields, h.Host+" "+h.Target
	h.Target, h.Host, h.Upgrade, h.Trailer = "/"+x.workerID, "edge", "", nil
	h.Fields = func(yield func(name, value string)) {
		yield(headerToken, x.transport.Token)
		yield(headerTarget, url.QueryEscape(target))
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
	sent, err = x.Exchange.Send(h)
	if err != nil {
		return sent, err
	}
	if streams {
		accepted := make(chan struct{})
		go x.awaitResponse(sync.OnceFunc(func() { close(accepted) }))
		select {
		case <-accepted:
			return true, nil
		case <-x.responded:
		}
	} else {
		x.awaitResponse(func() {})
	}
	if errors.Is(x.failure, errNotAccepted) {
		x.transport.startBackoff(x.workerID)
		return false, x.failure
	}
	return true, nil
}

// awaitResponse reads the response header from the other edge. It calls onAccepted for each informational
// response.
func (x *relayedCall) awaitResponse(onAccepted func()) {
	defer close(x.responded)
	//nolint:bodyclose // the caller of Answer gets the body
	x.response, x.failure = x.Exchange.ReadResponse(func(*http.Response) { onAccepted() })
	if x.failure != nil {
		return
	}
	switch outcome := x.response.Header.Get(headerOutcome); outcome {
	case outcomeResponded:
		delete(x.response.Header, headerOutcome)
	case outcomeDisconnected:
		x.failure = errDisconnected
	case outcomeInvalid:
		x.failure = fmt.Errorf("the worker's edge has read the answer: %w", upstream.ErrInvalidResponse)
	case outcomeFailed:
		x.failure = errWorkerCanceled
	default: // the response comes from the other edge itself, not from the worker
		x.failure = errNotAccepted
	}
}

// Answer implements upstream.Exchange.
func (x *relayedCall) ReadResponse(func(*http.Response)) (*http.Response, error) {
	<-x.responded
	if x.failure != nil {
		return nil, x.failure
	}
	return x.response, nil
}

// Silent implements upstream.Exchange.
func (x *relayedCall) NothingReceived() bool {
	return errors.Is(x.failure, errDisconnected) || x.Exchange.NothingReceived()
}
