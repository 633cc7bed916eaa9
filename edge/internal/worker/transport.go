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
	// Replicas reaches the replicas that listen on a port, and Peers reaches other edges.
	Replicas, Peers upstream.Transport
	// Token is the shared secret with which edges authenticate to each other.
	Token string

	kind callKind // kindEvent for a transport from ForEvents; otherwise kindSync, which covers async calls too

	mu           sync.Mutex
	backoffUntil map[string]time.Time // by worker ID; see rejectionBackoff
}

// ForEvents returns a transport for events. Unlike tr, it also reaches workers that do not respond to pings,
// whose events are queued.
func (tr *Transport) ForEvents() *Transport {
	return &Transport{Hub: tr.Hub, Replicas: tr.Replicas, Peers: tr.Peers, Token: tr.Token, kind: kindEvent}
}

// Open implements upstream.Transport.
func (tr *Transport) Open(
	ctx context.Context, address string, reusePolicy upstream.ReusePolicy,
) (upstream.Exchange, error) {
	id, edgeAddress, isWorker := replica.ParseWorkerAddress(address)
	if !isWorker {
		return tr.Replicas.Open(ctx, address, reusePolicy)
	}
	if localConn := tr.Hub.connByID(id); localConn != nil {
		return localConn.openCall(tr.kind)
	}
	if edgeAddress == "" || tr.isBackingOff(id) {
		return nil, upstream.NewDialError(errWorkerNotAccepting)
	}
	if reusePolicy == upstream.ReuseIfReliable {
		reusePolicy = upstream.ReuseAny // an edge does not close idle connections unexpectedly
	}
	exchange, err := tr.Peers.Open(ctx, edgeAddress, reusePolicy)
	if err != nil {
		return nil, err
	}
	return &relayedCall{Exchange: exchange, transport: tr, workerID: id, responseReady: make(chan struct{})}, nil
}

// OpenH2C implements upstream.Transport. address must not be that of a worker.
func (tr *Transport) OpenH2C(
	ctx context.Context, address string, reusePolicy upstream.ReusePolicy,
) (upstream.Exchange, error) {
	return tr.Replicas.OpenH2C(ctx, address, reusePolicy)
}

// RoundTripGRPC implements upstream.Transport. Workers do not support gRPC.
func (tr *Transport) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	if _, _, isWorker := replica.ParseWorkerAddress(request.URL.Host); isWorker {
		return nil, errors.New("workers do not support gRPC")
	}
	return tr.Replicas.RoundTripGRPC(request)
}

// openCall returns a new call to the worker, or a dial error if the worker accepts no calls of that kind.
func (c *conn) openCall(kind callKind) (upstream.Exchange, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptsCallsLocked(kind) {
		return nil, upstream.NewDialError(errWorkerNotAccepting)
	}
	return c.newCall(), nil
}

// isBackingOff reports whether the worker has rejected a call within the last rejectionBackoff.
func (tr *Transport) isBackingOff(workerID string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	backoffEndsAt, ok := tr.backoffUntil[workerID]
	return ok && time.Now().Before(backoffEndsAt)
}

func (tr *Transport) startBackoff(workerID string) {
	now := time.Now()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.backoffUntil == nil {
		tr.backoffUntil = map[string]time.Time{}
	}
	maps.DeleteFunc(tr.backoffUntil, func(_ string, backoffEndsAt time.Time) bool { return now.After(backoffEndsAt) })
	tr.backoffUntil[workerID] = now.Add(rejectionBackoff)
}

// relayedCall is the upstream.Exchange with a worker that is connected to another edge.
type relayedCall struct {
	upstream.Exchange
	transport *Transport
	workerID  string

	responseReady chan struct{} // closed when response or failure is set
	response      *http.Response
	failure       error
}

// Send implements upstream.Exchange. It returns only once the other edge has reported whether the worker
// accepts the call, so that a rejected call can go to another worker with its body unread.
func (c *relayedCall) Send(h upstream.RequestHeader) (sent bool, err error) {
	hasStreamedBody, fields, target := h.ContentLength != 0 && h.Body == nil, h.YieldFields, h.Host+" "+h.Target
	h.Target = "/" + c.workerID
	h.Host = "edge"
	h.Upgrade = ""
	h.Trailer = nil
	h.YieldFields = func(yield func(name, value string)) {
		yield(headerToken, c.transport.Token)
		yield(headerTarget, url.QueryEscape(target))
		if hasStreamedBody {
			yield(headerStreamedBody, "true")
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
	if hasStreamedBody {
		accepted := make(chan struct{})
		go c.awaitResponse(sync.OnceFunc(func() { close(accepted) }))
		select {
		case <-accepted:
			return true, nil
		case <-c.responseReady:
		}
	} else {
		c.awaitResponse(func() {})
	}
	if errors.Is(c.failure, errWorkerNotAccepting) {
		c.transport.startBackoff(c.workerID)
		return false, c.failure
	}
	return true, nil
}

// awaitResponse reads the response header from the other edge. It calls onAccepted for each informational
// (1xx) response, with which that edge reports that the worker has accepted the call.
func (c *relayedCall) awaitResponse(onAccepted func()) {
	defer close(c.responseReady)
	//nolint:bodyclose // the caller of ReadResponse closes the body
	c.response, c.failure = c.Exchange.ReadResponse(func(*http.Response) { onAccepted() })
	if c.failure != nil {
		return
	}
	switch outcome := c.response.Header.Get(headerOutcome); outcome {
	case outcomeResponded:
		delete(c.response.Header, headerOutcome)
	case outcomeDisconnected:
		c.failure = errDisconnected
	case outcomeInvalidResponse:
		c.failure = fmt.Errorf("the worker's edge rejected the response: %w", upstream.ErrInvalidResponse)
	case outcomeWorkerCanceled:
		c.failure = errWorkerCanceled
	default: // the response comes from the other edge itself, not from the worker
		c.failure = errWorkerNotAccepting
	}
}

// ReadResponse implements upstream.Exchange.
func (c *relayedCall) ReadResponse(func(*http.Response)) (*http.Response, error) {
	<-c.responseReady
	if c.failure != nil {
		return nil, c.failure
	}
	return c.response, nil
}

// NothingReceived implements upstream.Exchange.
func (c *relayedCall) NothingReceived() bool {
	return errors.Is(c.failure, errDisconnected) || c.Exchange.NothingReceived()
}
