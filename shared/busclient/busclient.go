// Package busclient is the NATS client through which the programs use the bus, a server embedded in the queue nodes.
//
// Delivery is best effort: a message may be lost, late, duplicated or reordered. Publishing never blocks, and
// nothing is buffered while the client is disconnected. Apart from the embedded server, no other package
// imports NATS.
package busclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/util/hostdial"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Connection settings. With its defaults, the NATS library would stop reconnecting after 60 attempts.
// Its pings are a last resort, and each wakes both programs: watchServer notices a silent server, and a server that
// reads nothing from a client closes the connection after its own pings.
const (
	reconnectWait       = 250 * time.Millisecond
	reconnectJitter     = 100 * time.Millisecond
	pingInterval        = time.Minute
	maxPingsOutstanding = 2
	dialTimeout         = time.Second
	// maxPendingMessages and maxPendingBytes limit the backlog of one subscription. Further messages are
	// dropped and counted.
	maxPendingMessages = 10_000
	maxPendingBytes    = 64 << 20
	// flushTimeout bounds a Flush whose context has no earlier deadline.
	flushTimeout = 2 * time.Second
	// closeTimeout limits how long Close waits for running handlers.
	closeTimeout = 5 * time.Second
	// maxReplies limits the replies that one RequestMany collects.
	maxReplies = 1024
)

// Errors that callers may test for.
var (
	// ErrTooLarge means that the message exceeds wire.MaxBusMessage and was not published.
	ErrTooLarge = errors.New("message exceeds the bus's size limit")
	// ErrNoResponders means that the subject of a request has no subscriber.
	ErrNoResponders = errors.New("no subscribers on the subject")
	// ErrDisconnected means that there is currently no connection to the bus, and nothing was published.
	ErrDisconnected = errors.New("no connection to the bus")
)

// Options configures Connect.
type Options struct {
	URLs []string // nats://host:port; the client connects to any one of them
	Name string   // identifies this process in the server's logs
	// Role is edge, queue or scaler. Replies go to _INBOX.<role>, which other roles may not read.
	Role string
	// SeedFile holds the role's nkey seed (its private NATS key). If it is empty, as in tests, the client
	// does not authenticate.
	SeedFile string
	Log      *slog.Logger
	// TLS, if set, is used regardless of the URL scheme, with the handshake before the server's greeting.
	TLS *tls.Config
	// InProcess, if set, replaces URLs with an in-memory connection to a queue node's own embedded server.
	InProcess interface{ InProcessConn() (net.Conn, error) }
}

// Bus is a connection to the bus that reconnects automatically. It is safe for concurrent use.
type Bus struct {
	conn              *nats.Conn
	log               *slog.Logger
	slowConsumerCount atomic.Uint64
	connected         atomic.Bool   // maintained by the library's connect and disconnect callbacks
	closed            chan struct{} // closed when the library closes the connection permanently
	dialer            watchedDialer // unused for an in-process connection
	urlCount          int
	connectErr        atomic.Pointer[error] // why the last attempt to connect failed; nil after a success

	mu              sync.Mutex // guards the fields below
	reconnectHooks  []*func()
	runningHandlers sync.WaitGroup // no handler starts once isClosing is set
	isClosing       bool

	replyStreams replyStreams
}

// Connect connects to the bus. If no server is reachable, it returns a Bus that keeps retrying in the
// background. It fails only for errors that a retry cannot fix, such as a missing address or an unreadable
// seed file.
func Connect(ctx context.Context, o Options) (*Bus, error) {
	if len(o.URLs) == 0 && o.InProcess == nil {
		return nil, errors.New("connecting to the bus: no address is set (…_BUS_URLS)")
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("connecting to the bus: %w", err)
	}
	b := &Bus{
		log:      o.Log.With("part", "bus"),
		closed:   make(chan struct{}),
		dialer:   watchedDialer{hosts: hostdial.Dialer{Timeout: dialTimeout, Shuffle: true}},
		urlCount: len(o.URLs),
	}
	firstConnect := make(chan struct{}) // closed by the connect callback, which runs on the library's goroutine
	var created atomic.Pointer[nats.Conn]
	options := []nats.Option{
		nats.Name(o.Name),
		nats.Timeout(dialTimeout),
		nats.RetryOnFailedConnect(true),
		nats.MaxReconnects(-1), // never stop reconnecting
		nats.CustomReconnectDelay(func(int) time.Duration {
			// The library passes a failed handshake to no handler, and holds its lock at all other times while it dials.
			if conn := created.Load(); conn != nil {
				b.recordConnectError(conn.LastError())
			}
			return reconnectWait + rand.N(reconnectJitter)
		}),
		nats.ReconnectBufSize(-1), // no buffering: a late message is worse than a lost one
		nats.PingInterval(pingInterval),
		nats.MaxPingsOutstanding(maxPingsOutstanding),
		nats.DrainTimeout(closeTimeout),
		nats.IgnoreAuthErrorAbort(), // keys are renewed while programs run
		nats.ErrorHandler(b.onError),
		nats.ConnectHandler(func(*nats.Conn) { b.onConnect(false /* reconnected */); close(firstConnect) }),
		nats.ReconnectHandler(func(*nats.Conn) { b.onConnect(true /* reconnected */) }),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { b.recordConnectError(err) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			b.connected.Store(false)
			if err != nil {
				b.log.Warn("disconnected from the bus", "err", err)
			}
		}),
		nats.ClosedHandler(func(*nats.Conn) { close(b.closed) }),
	}
	if o.Role != "" {
		options = append(options, nats.CustomInboxPrefix("_INBOX."+o.Role))
	}
	if o.SeedFile != "" {
		publicKey, sign, err := loadNKey(o.SeedFile)
		if err != nil {
			return nil, fmt.Errorf("reading the bus key: %w", err)
		}
		options = append(options, nats.Nkey(publicKey, sign))
	}
	if o.TLS != nil {
		options = append(options, nats.Secure(o.TLS), nats.TLSHandshakeFirst())
	}
	if o.InProcess != nil {
		options = append(options, nats.InProcessServer(o.InProcess))
	} else {
		options = append(options,
			nats.SetCustomDialer(&b.dialer),
			nats.SkipHostLookup(), // the library's lookup has no timeout
			nats.FlusherTimeout(socket.SilenceTimeout),
			nats.ReconnectOnFlusherError(),
		)
	}
	conn, err := nats.Connect(strings.Join(o.URLs, ","), options...)
	if err != nil {
		return nil, fmt.Errorf("connecting to the bus: %w", err)
	}
	b.conn = conn
	created.Store(conn)
	if o.InProcess == nil {
		go b.watchServer()
	}
	if conn.IsConnected() { // wait for onConnect, or it might run OnReconnect hooks that are added after we return
		select {
		case <-firstConnect:
		case <-ctx.Done():
			conn.Close()
			return nil, fmt.Errorf("connecting to the bus: %w", ctx.Err())
		}
	}
	return b, nil
}

// loadNKey reads the seed file once, and returns the public key and a signing function for every reconnect.
func loadNKey(file string) (publicKey string, sign nats.SignatureHandler, err error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return "", nil, err
	}
	key, err := nkeys.FromSeed([]byte(strings.TrimSpace(string(raw))))
	if err != nil {
		return "", nil, fmt.Errorf("%s is not a valid nkey seed: %w", file, err)
	}
	publicKey, err = key.PublicKey()
	if err != nil {
		return "", nil, fmt.Errorf("deriving the public key of %s: %w", file, err)
	}
	return publicKey, key.Sign, nil
}

func (b *Bus) onConnect(reconnected bool) {
	b.connected.Store(true)
	b.connectErr.Store(nil)
	b.log.Info("connected to the bus", "again", reconnected)
	b.mu.Lock()
	hooks := slices.Clone(b.reconnectHooks)
	b.mu.Unlock()
	for _, hook := range hooks {
		(*hook)()
	}
}

func (b *Bus) onError(_ *nats.Conn, s *nats.Subscription, err error) {
	subject := ""
	if s != nil {
		subject = s.Subject
	}
	if errors.Is(err, nats.ErrSlowConsumer) {
		b.slowConsumerCount.Add(1)
		b.log.Warn("slow bus consumer: dropping messages", "subject", subject)
		return
	}
	if !b.Connected() && errors.Is(err, nats.ErrAuthorization) { // repeated for each attempt
		b.recordConnectError(err)
		return
	}
	b.log.Warn("bus error", "subject", subject, "err", err)
}

// Connected reports whether the client is currently connected.
func (b *Bus) Connected() bool { return b.connected.Load() }

// Overruns counts how often a subscription began to drop messages because its handler was too slow.
func (b *Bus) Overruns() uint64 { return b.slowConsumerCount.Load() }

// Closed returns a channel that is closed when the connection is closed permanently. Only Close should cause
// that; a program that observes it otherwise should exit.
func (b *Bus) Closed() <-chan struct{} { return b.closed }

// OnReconnect calls f after every future connect, until stop is called. f runs on the library's goroutine and
// must not block.
func (b *Bus) OnReconnect(f func()) (stop func()) {
	hook := &f
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reconnectHooks = append(b.reconnectHooks, hook)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.reconnectHooks = slices.DeleteFunc(b.reconnectHooks, func(h *func()) bool { return h == hook })
	}
}

// Publish sends m to the subject's current subscribers without blocking.
func (b *Bus) Publish(subject string, m proto.Message) error {
	data, err := encode(m)
	if err != nil {
		return fmt.Errorf("publishing on %s: %w", subject, err)
	}
	if !b.Connected() { // the library would block while it dials
		return fmt.Errorf("publishing on %s: %w", subject, ErrDisconnected)
	}
	if err := b.conn.Publish(subject, data); err != nil {
		return fmt.Errorf("publishing on %s: %w", subject, translateError(err))
	}
	return nil
}

// Respond publishes m to the reply subject that a handler was given. It does nothing if reply is empty.
func (b *Bus) Respond(reply string, m proto.Message) error {
	if reply == "" {
		return nil
	}
	return b.Publish(reply, m)
}

// Subscribe calls handle for each message, one at a time and in each publisher's order, on a goroutine of the
// library. The handler may keep msg. reply is empty unless the sender expects a response.
//
// The subscription is certain to be active only after a Flush. stop unsubscribes without waiting for a
// running handler.
func (b *Bus) Subscribe(subject string, handle func(msg []byte, reply string)) (stop func(), err error) {
	return b.subscribe(subject, "" /* no queue group */, func(m *nats.Msg) { handle(m.Data, m.Reply) })
}

// SubscribeShared is like Subscribe, but the server delivers each message to only one of the subscribers that
// name the same group (a NATS queue group). A subscriber leaves the group when its connection closes, so one
// that hangs keeps receiving its share.
func (b *Bus) SubscribeShared(subject, group string, handle func(msg []byte, reply string)) (stop func(), err error) {
	return b.subscribe(subject, group, func(m *nats.Msg) { handle(m.Data, m.Reply) })
}

func (b *Bus) subscribe(subject, group string, handle nats.MsgHandler) (stop func(), err error) {
	s, err := b.conn.QueueSubscribe(subject, group, func(m *nats.Msg) {
		b.mu.Lock()
		if b.isClosing {
			b.mu.Unlock()
			return
		}
		b.runningHandlers.Add(1)
		b.mu.Unlock()
		defer b.runningHandlers.Done()
		handle(m)
	})
	if err != nil {
		return nil, fmt.Errorf("subscribing to %s: %w", subject, err)
	}
	if err := s.SetPendingLimits(maxPendingMessages, maxPendingBytes); err != nil {
		return nil, fmt.Errorf("bounding the subscription to %s: %w", subject, err)
	}
	// Unsubscribe fails only if the connection is closed, so its error is ignored.
	return func() { b.callWithoutBlocking(func() { _ = s.Unsubscribe() }) }, nil
}

// callWithoutBlocking runs call, in a new goroutine if the client is disconnected. The library holds its lock
// while it dials, which can take seconds if a server is unreachable.
func (b *Bus) callWithoutBlocking(call func()) {
	if b.connected.Load() {
		call()
	} else {
		go call()
	}
}

// Flush waits up to 2 s until the server has processed everything sent so far, including subscriptions.
func (b *Bus) Flush(ctx context.Context) error {
	if !b.Connected() {
		return fmt.Errorf("flushing: %w", ErrDisconnected)
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := b.conn.FlushWithContext(ctx); err != nil {
		return fmt.Errorf("flushing: %w", translateError(err))
	}
	return nil
}

// Request publishes m and waits for the first reply, or until ctx is done. It returns ErrNoResponders if the
// subject has no subscriber.
func (b *Bus) Request(ctx context.Context, subject string, m proto.Message) ([]byte, error) {
	data, err := encode(m)
	if err != nil {
		return nil, fmt.Errorf("requesting on %s: %w", subject, err)
	}
	if !b.Connected() {
		return nil, fmt.Errorf("requesting on %s: %w", subject, ErrDisconnected)
	}
	reply, err := b.conn.RequestWithContext(ctx, subject, data)
	if err != nil {
		return nil, fmt.Errorf("requesting on %s: %w", subject, translateError(err))
	}
	return reply.Data, nil
}

// RequestMany publishes m and collects up to 1,024 replies, until window has passed or ctx is done. Receiving
// no reply is not an error.
func (b *Bus) RequestMany(
	ctx context.Context, subject string, m proto.Message, window time.Duration,
) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, window)
	defer cancel()
	var mu sync.Mutex
	var replies [][]byte
	stop, err := b.RequestStream(subject, m, func(reply []byte, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err == nil && len(replies) < maxReplies {
			replies = append(replies, reply)
		}
		if err != nil || len(replies) == maxReplies {
			cancel()
		}
	})
	if err != nil {
		return nil, err
	}
	defer stop()
	select {
	case <-ctx.Done():
	case <-b.closed:
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(replies), nil // a late reply may still be appended
}

// Close flushes buffered messages, closes the connection and waits for running handlers, for up to 5 s. If
// the client is disconnected, it waits only for the handlers.
func (b *Bus) Close() {
	b.mu.Lock()
	b.isClosing = true
	b.mu.Unlock()
	connected := b.connected.Load()
	b.callWithoutBlocking(func() {
		if connected {
			_ = b.conn.FlushTimeout(flushTimeout) // delivery is best effort
		}
		b.conn.Close()
	})
	done := make(chan struct{})
	go func() {
		b.runningHandlers.Wait()
		if connected {
			<-b.closed
		}
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout):
		b.log.Warn("bus handlers still running after the close timeout")
	}
}

func encode(m proto.Message) ([]byte, error) {
	data, err := proto.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encoding: %w", err)
	}
	if len(data) > wire.MaxBusMessage {
		return nil, fmt.Errorf("%d bytes: %w", len(data), ErrTooLarge)
	}
	return data, nil
}

// translateError maps the library's errors to those of this package.
func translateError(err error) error {
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return ErrNoResponders
	case errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrConnectionClosed),
		errors.Is(err, nats.ErrDisconnected), errors.Is(err, nats.ErrConnectionReconnecting):
		return fmt.Errorf("%w: %w", ErrDisconnected, err)
	}
	return err
}
