// Package worker manages the connections of workers. A worker is a process that connects to an edge by
// WebSocket and serves as a replica of a function, instead of listening on a port.
//
// The Hub registers each worker with the queue, and the leading scaler then lists it in the function table.
// The rest of the edge treats a worker like any other replica and reaches it through the Transport: directly
// if this edge holds the connection, and otherwise through the peer listener of the edge that does (ADR 48).
//
// A worker has a fixed number of concurrency slots. Each sync or async call occupies one; events need none. A
// worker is unresponsive while it leaves pings unanswered, typically because a handler blocks its process. It
// then gets no new calls, and its events wait in a backlog.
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
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/sync/semaphore"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxMessageLimitBytes is the largest effective value of the maxMessage query parameter. It also limits
	// the total size of the large async call and event bodies that are in memory at one time.
	maxMessageLimitBytes = 96 << 20
	// maxSpoolBytes limits the total size of the temporary files that buffer unread responses.
	maxSpoolBytes = 1 << 30
)

// Queue is the part of the queue client that the Hub uses.
type Queue interface {
	ChangeWorkers(context.Context, *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error)
	EndWorkerCall(context.Context, *wire.EndWorkerCallRequest) error
	// AwaitWorkerStreams waits until a registered function is subscribed to its streams.
	AwaitWorkerStreams(context.Context, *wire.AwaitWorkerStreamsRequest) (*wire.AwaitWorkerStreamsResponse, error)
}

// Options configures a Hub. All fields are required.
type Options struct {
	Queue Queue
	// Session returns the ID of the edge's latest session with the queue, and whether the edge is connected
	// to the leader.
	Session func() (id uint64, connected bool)
	// PeerAddress returns the host:port at which other edges reach this edge's PeerHandler, or "" if they cannot.
	PeerAddress func(context.Context) (string, error)
	// AllowedNames lists the function names that the owner of each API key may register.
	AllowedNames NameAllowlist
	// ConnLimit limits the number of worker connections, in total and per caller.
	ConnLimit *quota.Pool
	// DrainTimeout is how long a worker's open calls may continue once the worker has to disconnect.
	DrainTimeout time.Duration
	Log          *slog.Logger
}

// Identity describes the authenticated caller that opens a worker connection, and what it may register.
type Identity struct {
	// Namespace is the namespace of the function or job that has the caller's address. Empty means the
	// namespace of SlimFaas itself.
	Namespace string
	// Environment is the namespace of a pod that is admitted for another reason than being a trusted replica or job run.
	Environment string
	// KeyOwner is the name of the API key's owner, and restricts the caller to the function names that
	// Options.AllowedNames lists for that owner. If it is empty, the caller may register any name.
	KeyOwner string
	// AllowExternal lets the caller register function names for which it has no permission. It is then an
	// external worker, which gets neither private events nor the credentials of publishers.
	AllowExternal bool
	// PermissionsChanged reports whether the caller's permissions may have changed, so that it must reconnect. It may
	// be nil.
	PermissionsChanged func() bool
	// QuotaCaller identifies the caller in Options.ConnLimit.
	QuotaCaller quota.Caller
}

// Hub holds the worker connections of one edge. Create it with NewHub and call Run once. It is safe for
// concurrent use.
type Hub struct {
	Options
	upgrader       websocket.Upgrader
	largeBodyBytes *semaphore.Weighted // bytes of large async call and event bodies in memory
	spools         spoolSpace          // disk space for responses that their callers have not read yet
	backlogBytes   atomic.Int64        // size of the event backlogs of all workers
	ctx            context.Context     // canceled when Run has finished draining
	cancel         context.CancelFunc
	connGoroutines sync.WaitGroup // also covers async results that are being sent to the queue
	changesPending notify.Signal  // wakes syncRegistrations
	connAdded      notify.Signal  // wakes monitorConns

	mu                     sync.Mutex // guards the fields below; lock order: conn.mu, then Hub.mu
	conns                  map[string]*conn
	pendingRegistrations   map[*conn]struct{}  // workers to register or update in the next request
	pendingUnregistrations map[string]struct{} // IDs of workers to unregister in the next request
	listedConnsByFunction  map[string][]*conn  // this edge's workers in the function table, by function name
	// workers that get no calls because a deployed function has taken their name
	standbyConns map[*conn]struct{}
	draining     bool // Run is shutting down, so new connections are closed at once
}

// NewHub returns a Hub without workers.
func NewHub(o Options) *Hub {
	h := &Hub{
		Options:                o,
		spools:                 spoolSpace{log: o.Log},
		largeBodyBytes:         semaphore.NewWeighted(maxMessageLimitBytes),
		changesPending:         notify.NewSignal(),
		connAdded:              notify.NewSignal(),
		conns:                  map[string]*conn{},
		pendingRegistrations:   map[*conn]struct{}{},
		pendingUnregistrations: map[string]struct{}{},
		listedConnsByFunction:  map[string][]*conn{},
		standbyConns:           map[*conn]struct{}{},
		upgrader: websocket.Upgrader{
			ReadBufferSize:   4 << 10,
			WriteBufferSize:  chunkSize,
			WriteBufferPool:  &sync.Pool{},
			HandshakeTimeout: closeLingerTimeout,
			CheckOrigin:      func(*http.Request) bool { return true }, // the access rules have already checked the origin
			Error: func(w http.ResponseWriter, _ *http.Request, status int, reason error) {
				problem.Write(w, problem.Problem{Type: problem.TypeInvalid, Status: status, Detail: reason.Error()})
			},
		},
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

// IsUpgradeRequest reports whether r asks for an upgrade to WebSocket.
func IsUpgradeRequest(r *http.Request) bool { return websocket.IsWebSocketUpgrade(r) }

// Accept upgrades the request, and serves the connection in the background.
func (h *Hub) Accept(w http.ResponseWriter, r *http.Request, identity Identity) {
	maxMessage, err := parseMaxMessage(r.URL.Query().Get("maxMessage"))
	if err != nil {
		problem.Write(w, problem.Problem{Type: problem.TypeInvalid, Status: http.StatusBadRequest, Detail: err.Error()})
		return
	}
	if err := h.ConnLimit.Take(identity.QuotaCaller, 1); err != nil {
		p := problem.Problem{
			Type:       problem.TypeFull,
			Title:      "Too many workers",
			Status:     http.StatusServiceUnavailable,
			Detail:     "This edge has reached its limit of connected workers (EDGE_MAX_WORKERS). Retry later.",
			RetryAfter: 5 * time.Second,
		}
		if errors.Is(err, quota.ErrCallerLimit) {
			p.Status = http.StatusTooManyRequests
			p.Detail = "This caller has reached its share of the edge's worker " +
				"connections (EDGE_CALLER_PERCENT). Disconnect a worker, then retry."
		}
		problem.Write(w, p)
		return
	}
	wrapper := &hijacker{ResponseWriter: w}
	ws, err := h.upgrader.Upgrade(wrapper, r, nil)
	if err != nil { // Upgrade has written the error response
		h.ConnLimit.Release(identity.QuotaCaller, 1)
		return
	}
	c := newConn(h, ws, wrapper.socket, identity, maxMessage)
	h.mu.Lock()
	draining := h.draining
	if !draining {
		h.conns[c.id] = c
		h.connGoroutines.Go(c.serve)
	}
	h.mu.Unlock()
	h.connAdded.Send()
	if draining {
		c.close(websocket.CloseTryAgainLater, "the edge is shutting down")
		c.serve()
	}
}

// parseMaxMessage parses the maxMessage query parameter, with which a worker states the size in bytes of the
// largest message that it accepts.
func parseMaxMessage(text string) (int64, error) {
	if text == "" {
		return protocol.DefaultMaxMessageSize, nil
	}
	size, err := strconv.ParseInt(text, 10, 64)
	if err != nil || size < protocol.DefaultMaxMessageSize {
		return 0, fmt.Errorf("maxMessage must be a number of bytes, at least %d", protocol.DefaultMaxMessageSize)
	}
	return min(size, maxMessageLimitBytes), nil
}

// hijacker wraps the hijacked connection in a bufferedSocket before the WebSocket library gets it.
type hijacker struct {
	http.ResponseWriter
	socket *bufferedSocket
}

func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	raw, buffers, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, fmt.Errorf("hijacking the connection: %w", err)
	}
	limitUnsentBytes(raw)
	h.socket = &bufferedSocket{Conn: raw}
	return h.socket, buffers, nil
}

// newID returns 32 random hexadecimal digits.
func newID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

func (h *Hub) connByID(id string) *conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.conns[id]
}

func (h *Hub) allConns() []*conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(h.conns)), maps.Values(h.conns))
}

// FunctionsOnlyOf returns the functions of which every worker on this edge has a connection that matches.
func (h *Hub) FunctionsOnlyOf(matches func(sockowner.Conn) bool) (names []string) {
	h.mu.Lock()
	listed := make(map[string][]*conn, len(h.listedConnsByFunction))
	for name, conns := range h.listedConnsByFunction {
		listed[name] = slices.Clone(conns)
	}
	h.mu.Unlock()
	isOther := func(c *conn) bool {
		client, _ := netip.ParseAddrPort(c.ws.RemoteAddr().String()) // an invalid address matches nothing
		server, _ := netip.ParseAddrPort(c.ws.LocalAddr().String())
		return !matches(sockowner.Conn{Client: client, Server: server})
	}
	for name, conns := range listed {
		if len(conns) > 0 && !slices.ContainsFunc(conns, isOther) {
			names = append(names, name)
		}
	}
	return names
}

// ConnCount returns the number of worker connections.
func (h *Hub) ConnCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.conns)
}

// Run maintains the registrations and monitors the connections until ctx is canceled. It then drains every
// worker: the worker gets no new calls, and is asked to reconnect to another edge once its open calls have
// finished. Run returns when all connections are closed.
func (h *Hub) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { h.syncRegistrations(h.ctx) })
	loops.Go(func() { h.monitorConns(h.ctx) })
	<-ctx.Done()
	h.mu.Lock()
	h.draining = true
	h.mu.Unlock()
	for _, c := range h.allConns() {
		c.finishCalls()
	}
	defer time.AfterFunc(h.DrainTimeout+closeLingerTimeout, h.cancel).Stop()
	h.connGoroutines.Wait()
	h.cancel()
	loops.Wait()
	h.flushUnregistrations(context.WithoutCancel(ctx))
}
