package testkit

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"
)

// Proxy is a TCP proxy that injects network faults on request. Its address never changes.
type Proxy struct {
	addr   string
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex // guards the fields below
	target   string
	listener net.Listener
	conns    map[*connPair]struct{}
	resumed  chan struct{} // closed unless the proxy is paused
	faults   Faults
}

// Faults describes what happens to each chunk, that is, to the bytes of one read. The zero value injects no
// faults.
type Faults struct {
	Delay  time.Duration // before each chunk is passed on, each way
	Jitter time.Duration // added to or taken from Delay at random
	// CutAfter resets the connection after this many bytes from the client. Zero means never.
	CutAfter int64
	// DropUp silently discards the bytes sent to the target, and DropDown those sent to the client, like a
	// one-way partition.
	DropUp, DropDown bool
}

// connPair is one proxied connection: the one accepted from the client, and the one dialed to the target.
type connPair struct {
	client, server net.Conn
	clientBytes    int64 // bytes received from the client; used by one goroutine only
}

// NewProxy starts a proxy to target on a free loopback port. It stops when the test ends.
func NewProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	p := &Proxy{
		addr:    "127.0.0.1:0",
		target:  target,
		ctx:     ctx,
		cancel:  cancel,
		conns:   map[*connPair]struct{}{},
		resumed: make(chan struct{}),
	}
	close(p.resumed)
	p.Accept(t)
	t.Cleanup(func() {
		p.Refuse()
		p.Resume()
		p.cancel()
		p.ResetConnections()
		p.wg.Wait()
	})
	return p
}

// Addr returns the proxy's host:port.
func (p *Proxy) Addr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addr
}

// Accept resumes accepting connections after Refuse.
func (p *Proxy) Accept(t testing.TB) {
	t.Helper()
	l, err := listen(p.ctx, p.Addr())
	if err != nil {
		t.Fatalf("listening for the proxy: %v", err)
	}
	p.mu.Lock()
	p.listener, p.addr = l, l.Addr().String()
	p.mu.Unlock()
	p.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.forward(conn) })
		}
	})
}

// Refuse closes the listener, so that new connections are refused. Open connections are unaffected; see
// ResetConnections.
func (p *Proxy) Refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.listener.Close()
}

// ResetConnections resets all open connections.
func (p *Proxy) ResetConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.reset()
	}
}

// Pause stops forwarding in both directions without closing anything, as if the target had received SIGSTOP.
// New connections are still accepted.
func (p *Proxy) Pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.resumed:
		p.resumed = make(chan struct{})
	default:
	}
}

// Resume ends a pause and forwards the bytes that were held back.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.resumed:
	default:
		close(p.resumed)
	}
}

// SetTarget changes where new connections go. Open connections are unaffected, as when a DNS record changes.
func (p *Proxy) SetTarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
}

// SetFaults replaces the faults.
func (p *Proxy) SetFaults(f Faults) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = f
}

// reset closes both connections with a TCP RST.
func (c *connPair) reset() {
	for _, conn := range []net.Conn{c.client, c.server} {
		if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
			_ = tcp.SetLinger(0)
		}
		if conn != nil {
			_ = conn.Close()
		}
	}
}

// forward connects client to the target, and relays both directions until they end.
func (p *Proxy) forward(client net.Conn) {
	p.mu.Lock()
	target := p.target
	p.mu.Unlock()
	server, err := dial(p.ctx, target)
	if err != nil {
		(&connPair{client: client}).reset()
		return
	}
	c := &connPair{client: client, server: server}
	p.mu.Lock()
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	if p.ctx.Err() != nil { // the test's cleanup may have reset all connections before c was registered
		c.reset()
	}
	var relays sync.WaitGroup
	relays.Go(func() { p.relay(c, client, server, true) })
	relays.Go(func() { p.relay(c, server, client, false) })
	relays.Wait()
	_ = client.Close()
	_ = server.Close()
	p.mu.Lock()
	delete(p.conns, c)
	p.mu.Unlock()
}

// relay copies one direction of c from src to dst. fromClient is set if src is the client.
func (p *Proxy) relay(c *connPair, src, dst net.Conn, fromClient bool) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := src.Read(buffer)
		if n > 0 && !p.forwardChunk(c, dst, buffer[:n], fromClient) {
			return
		}
		if errors.Is(err, io.EOF) {
			if tcp, ok := dst.(interface{ CloseWrite() error }); ok {
				_ = tcp.CloseWrite()
			}
			return
		}
		if err != nil {
			c.reset()
			return
		}
	}
}

// forwardChunk forwards one chunk with the current faults applied, and reports whether forwarding should
// continue.
func (p *Proxy) forwardChunk(c *connPair, dst net.Conn, chunk []byte, fromClient bool) bool {
	p.mu.Lock()
	faults, resumed := p.faults, p.resumed
	p.mu.Unlock()
	select {
	case <-resumed:
	case <-p.ctx.Done():
		return false
	}
	if delay := faults.Delay + time.Duration((2*rand.Float64()-1)*float64(faults.Jitter)); delay > 0 {
		select {
		case <-time.After(delay):
		case <-p.ctx.Done():
			return false
		}
	}
	if fromClient {
		if bytesUntilReset := faults.CutAfter - c.clientBytes; faults.CutAfter > 0 && int64(len(chunk)) >= bytesUntilReset {
			_, _ = dst.Write(chunk[:max(bytesUntilReset, 0)])
			c.reset()
			return false
		}
		c.clientBytes += int64(len(chunk))
	}
	if (fromClient && faults.DropUp) || (!fromClient && faults.DropDown) {
		return true
	}
	_, err := dst.Write(chunk)
	return err == nil
}
