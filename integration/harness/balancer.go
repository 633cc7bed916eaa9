package harness

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Balancer is a minimal round-robin TCP load balancer. It forwards each connection to the next target that
// accepts it, and knows nothing about readiness or HTTP.
type Balancer struct {
	listener net.Listener
	targets  []string
	next     atomic.Uint32
	conns    sync.WaitGroup
}

// StartBalancer starts a Balancer for the given host:port targets. It runs until the test ends.
func StartBalancer(t *testing.T, targets ...string) *Balancer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &Balancer{listener: l, targets: targets}
	b.conns.Go(b.acceptLoop)
	t.Cleanup(func() {
		_ = l.Close()
		b.conns.Wait()
	})
	return b
}

// URL returns the balancer's base URL.
func (b *Balancer) URL() string { return "http://" + b.listener.Addr().String() }

func (b *Balancer) acceptLoop() {
	for {
		in, err := b.listener.Accept()
		if err != nil {
			return
		}
		b.conns.Go(func() { b.proxyConn(in) })
	}
}

func (b *Balancer) proxyConn(in net.Conn) {
	defer in.Close()
	for range 2 * len(b.targets) {
		out, err := net.DialTimeout("tcp", b.targets[int(b.next.Add(1))%len(b.targets)], time.Second)
		if err != nil {
			continue
		}
		defer out.Close()
		var wg sync.WaitGroup
		relay := func(to, from net.Conn) {
			_, _ = io.Copy(to, from)
			_ = to.(*net.TCPConn).CloseWrite() // pass a half-close on
		}
		wg.Go(func() { relay(out, in) })
		wg.Go(func() { relay(in, out) })
		wg.Wait()
		return
	}
}
