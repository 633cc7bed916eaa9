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
func (tr *Transport) ForEvents() *Transport {
	return &Transport{Hub: tr.Hub, Direct: tr.Direct, Peers: tr.Peers, Token: tr.Token, kind: kindEvent}
}

// Open implements upstream.Transport.
func (tr *Transport) Open(ctx context.Context, address string, want upstream.ReusePolicy) (upstream.Exchange, error) {
	id, edge, isWorker := replica.ParseWorkerAddress(address)
	if !isWorker {
		return tr.Direct.Open(ctx, address, want)
	}
	if local := tr.Hub.connByID(id); local != nil {
		return local.openCall(tr.kind)
	}
	if edge == "" || tr.isBackingOff(id) {
		return nil, upstream.NewDialError(errNotAccepted)
	}
	if want == upstream.ReuseIfReliable {
		want = upstream.ReuseAny // an edge does not close idle connections unexpectedly
	}
	x, err := tr.Peers.Open(ctx, edge, want)
	if err != nil {
		return nil, err
	}
	return &relayedCall{Exchange: x, transport: tr, workerID: id, responded: make(chan struct{})}, nil
}

// RoundTripGRPC implements upstream.Transport. Workers do not support gRPC.
func (tr *Transport) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	if _, _, isWorker := replica.ParseWorkerAddress(request.URL.Host); isWorker {
		return nil, errors.New("a worker takes no gRPC")
	}
	return tr.Direct.RoundTripGRPC(request)
}

func (c *conn) openCall(k callKind) (upstream.Exchange, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptsLocked(k) {
		return nil, upstream.NewDialError(errNotAccepted)
	}
	return c.newCall(), nil
}

func (tr *Transport) isBackingOff(id string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	until, ok := tr.backoffUntil[id]
	return ok && time.Now().Before(until)
}

func (tr *Transport) startBackoff(id string) {
	now := time.Now()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.backoffUntil == nil {
		tr.backoffUntil = map[string]time.Time{}
	}
	maps.DeleteFunc(tr.backoffUntil, func(_ string, until time.Time) bool { return now.After(until) })
	tr.backoffUntil[id] = now.Add(rejectionBackoff)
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
func (c *relayedCall) Send(h upstream.RequestHeader) (sent bool, err error) {
	streams, fields, target := h.Length != 0 && h.Body == nil, h.Fields, h.Host+" "+h.Target
	h.Target, h.Host, h.Upgrade, h.Trailer = "/"+c.workerID, "edge", "", nil
	h.Fields = func(yield func(name, value string)) {
		yield(headerToken, c.transport.Token)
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
	sent, err = c.Exchange.Send(h)
	if err != nil {
		return sent, err
	}
	if streams {
		accepted := make(chan struct{})
		go c.awaitResponse(sync.OnceFunc(func() { close(accepted) }))
		select {
		case <-accepted:
			return true, nil
		case <-c.responded:
		}
	} else {
		c.awaitResponse(func() {})
	}
	if errors.Is(c.failure, errNotAccepted) {
		c.transport.startBackoff(c.workerID)
		return false, c.failure
	}
	return true, nil
}

// awaitResponse reads the response header from the other edge. It calls onAccepted for each informational
// response.
func (c *relayedCall) awaitResponse(onAccepted func()) {
	defer close(c.responded)
	//nolint:bodyclose // the caller of Answer gets the body
	c.response, c.failure = c.Exchange.ReadResponse(func(*http.Response) { onAccepted() })
	if c.failure != nil {
		return
	}
	switch outcome := c.response.Header.Get(headerOutcome); outcome {
	case outcomeResponded:
		delete(c.response.Header, headerOutcome)
	case outcomeDisconnected:
		c.failure = errDisconnected
	case outcomeInvalid:
		c.failure = fmt.Errorf("the worker's edge has read the answer: %w", upstream.ErrInvalidResponse)
	case outcomeFailed:
		c.failure = errWorkerCanceled
	default: // the response comes from the other edge itself, not from the worker
		c.failure = errNotAccepted
	}
}

// ReadResponse implements upstream.Exchange.
func (c *relayedCall) ReadResponse(func(*http.Response)) (*http.Response, error) {
	<-c.responded
	if c.failure != nil {
		return nil, c.failure
	}
	return c.response, nil
}

// NothingReceived implements upstream.Exchange.
func (c *relayedCall) NothingReceived() bool {
	return errors.Is(c.failure, errDisconnected) || c.Exchange.NothingReceived()
}
