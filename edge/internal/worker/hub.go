// Package worker holds the connections of workers: processes that dial in by WebSocket, and are replicas of a function.
//
// The Hub registers a worker with the queue, and the leading scaler writes the worker into the function table. To the
// rest of an edge a worker is a replica, which the Carrier reaches: directly at the edge that has the connection, and
// from other edges through that edge's listener for peers (ADR 48).
package worker

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/sync/semaphore"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// mostMessage is the highest ?maxMessage= that counts. It also bounds the large bodies of async calls that are in
	// memory at one time, in bytes.
	mostMessage = 96 << 20
	// spoolBytes bounds the files of answers that callers have not taken yet, all together.
	spoolBytes = 1 << 30
)

// Queue is what the Hub needs of the queue's leader.
type Queue interface {
	ChangeWorkers(context.Context, *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error)
	EndWorkerCall(context.Context, *wire.EndWorkerCallRequest) error
}

// Options of a Hub. All are required.
type Options struct {
	Queue Queue
	// Session returns the edge's last session with the queue, and whether the edge is connected to the leader.
	Session func() (id uint64, connected bool)
	// Address returns the host:port at which other edges reach this edge's PeerHandler; empty: they cannot.
	Address func(context.Context) (string, error)
	Names   Names
	// Places bounds the connections of workers.
	Places *quota.Pool
	// Drain is how long the open calls of a worker may go on when the worker has to leave.
	Drain time.Duration
	Log   *slog.Logger
}

// Applicant is a caller that may register.
type Applicant struct {
	// Namespace is that of the function or job with the caller's address; empty: that of SlimFaas.
	Namespace string
	// Holder restricts the caller to the names of this key's holder; empty: any name will do.
	Holder string
	// Open admits the caller as an external worker for names that it could not register otherwise.
	Open bool
	// Outdated reports whether the caller's rights may have changed, so that it has to connect again; nil: never.
	Outdated func() bool
	Counted  quota.Caller
}

// Hub has the workers of one edge. Make it with NewHub, and call Run once. Safe for concurrent use.
type Hub struct {
	Options
	upgrader websocket.Upgrader
	bodies   *semaphore.Weighted // bytes of large async calls
	spools   spoolSpace
	backlog  atomic.Int64    // bytes of the events that wait for all workers
	life     context.Context // ends when Run does
	end      context.CancelFunc
	serving  sync.WaitGroup // connections, and their results on the way to the queue
	changed  notify.Signal  // the queue is to be told something
	came     notify.Signal  // there is a new connection

	mu       sync.Mutex // guards the fields below; taken after a connection's lock, never before
	conns    map[string]*conn
	joins    map[*conn]struct{}
	leaves   map[string]struct{}
	listed   map[string][]*conn // the workers of this edge that the function table has, by function
	standby  map[*conn]struct{} // workers that have lost their name to a workload
	draining bool
}

// NewHub returns a Hub without workers.
func NewHub(o Options) *Hub {
	h := &Hub{
		Options: o, spools: spoolSpace{log: o.Log}, bodies: semaphore.NewWeighted(mostMessage),
		changed: notify.New(), came: notify.New(),
		conns: map[string]*conn{}, joins: map[*conn]struct{}{}, leaves: map[string]struct{}{},
		listed: map[string][]*conn{}, standby: map[*conn]struct{}{},
		upgrader: websocket.Upgrader{
			ReadBufferSize: 4 << 10, WriteBufferSize: piece, WriteBufferPool: &sync.Pool{}, HandshakeTimeout: linger,
			CheckOrigin: func(*http.Request) bool { return true }, // the rules of access have judged pages
			Error: func(w http.ResponseWriter, _ *http.Request, status int, reason error) {
				problem.Write(w, problem.Problem{Type: problem.TypeInvalid, Status: status, Detail: reason.Error()})
			},
		},
	}
	h.life, h.end = context.WithCancel(context.Background())
	return h
}

// Asked says whether a request asks for a WebSocket.
func Asked(r *http.Request) bool { return websocket.IsWebSocketUpgrade(r) }

// Accept upgrades the request, and serves the connection in the background.
func (h *Hub) Accept(w http.ResponseWriter, r *http.Request, who Applicant) {
	most, err := maxMessage(r.URL.Query().Get("maxMessage"))
	if err != nil {
		problem.Write(w, problem.Problem{Type: problem.TypeInvalid, Status: http.StatusBadRequest, Detail: err.Error()})
		return
	}
	if err := h.Places.Take(who.Counted, 1); err != nil {
		p := problem.Problem{
			Type: problem.TypeFull, Title: "Too many workers", Status: http.StatusServiceUnavailable,
			Detail: "This edge has as many workers as EDGE_MAX_WORKERS allows.", RetryAfter: 5 * time.Second,
		}
		if errors.Is(err, quota.ErrShare) {
			p.Status, p.Detail = http.StatusTooManyRequests, "You have as many workers as EDGE_CALLER_PERCENT allows."
		}
		problem.Write(w, p)
		return
	}
	taken := &hijacker{ResponseWriter: w}
	ws, err := h.upgrader.Upgrade(taken, r, nil)
	if err != nil { // the caller has its answer
		h.Places.Give(who.Counted, 1)
		return
	}
	c := newConn(h, ws, taken.socket, who, most)
	h.mu.Lock()
	draining := h.draining
	if !draining {
		h.conns[c.id] = c
		h.serving.Go(c.serve)
	}
	h.mu.Unlock()
	h.came.Send()
	if draining {
		c.close(websocket.CloseTryAgainLater, "this edge stops")
		c.serve()
	}
}

// maxMessage reads ?maxMessage=.
func maxMessage(text string) (int64, error) {
	if text == "" {
		return protocol.LeastMessage, nil
	}
	most, err := strconv.ParseInt(text, 10, 64)
	if err != nil || most < protocol.LeastMessage {
		return 0, fmt.Errorf("maxMessage is a number of bytes, at least %d", protocol.LeastMessage)
	}
	return min(most, mostMessage), nil
}

// hijacker gives the WebSocket library a socket in place of the bare connection.
type hijacker struct {
	http.ResponseWriter
	socket *socket
}

func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	raw, buffers, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, fmt.Errorf("taking over the connection: %w", err)
	}
	limitUnsent(raw)
	h.socket = &socket{Conn: raw}
	return h.socket, buffers, nil
}

// newID returns 32 random hexadecimal digits.
func newID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

func (h *Hub) find(id string) *conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.conns[id]
}

func (h *Hub) all() []*conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(h.conns)), maps.Values(h.conns))
}

// Connected counts the connections of workers.
func (h *Hub) Connected() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.conns)
}

// Run keeps the registrations and watches the connections, until ctx ends. Then every worker gets no new calls, and is
// sent to another edge when its open calls have ended. Run returns when all connections are closed.
func (h *Hub) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { h.tellQueue(h.life) })
	parts.Go(func() { h.watch(h.life) })
	<-ctx.Done()
	h.mu.Lock()
	h.draining = true
	h.mu.Unlock()
	for _, c := range h.all() {
		c.leave()
	}
	defer time.AfterFunc(h.Drain+linger, h.end).Stop()
	h.serving.Wait()
	h.end()
	parts.Wait()
	h.tellLast(context.WithoutCancel(ctx))
}
