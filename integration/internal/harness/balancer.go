package harness

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Balancer is a minimal round-robin TCP load balancer. It forwards each connection to the next target that
// accepts it, and knows nothing about readiness or HTTP unless CheckReadiness is called.
type Balancer struct {
	listener          net.Listener
	targets           []string
	isUnready         []atomic.Bool // by target
	roundRobinCounter atomic.Uint32
	goroutines        sync.WaitGroup
}

// StartBalancer starts a Balancer for the given host:port targets. It runs until the test ends.
func StartBalancer(t *testing.T, targets ...string) *Balancer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &Balancer{listener: l, targets: targets, isUnready: make([]atomic.Bool, len(targets))}
	b.goroutines.Go(b.acceptLoop)
	t.Cleanup(func() {
		_ = l.Close()
		b.goroutines.Wait()
	})
	return b
}

// URL returns the balancer's base URL.
func (b *Balancer) URL() string { return "http://" + b.listener.Addr().String() }

// CheckReadiness polls /ready of each target until the test ends. A target that fails it gets a new connection only if
// no other one accepts it.
func (b *Balancer) CheckReadiness(t *testing.T) {
	const interval = 100 * time.Millisecond
	for i, target := range b.targets {
		b.goroutines.Go(func() {
			for notify.Sleep(t.Context(), interval) {
				b.isUnready[i].Store(!isReady(t.Context(), target))
			}
		})
	}
}

func isReady(ctx context.Context, target string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+target+"/ready", nil)
	if err != nil {
		return false
	}
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	_ = res.Body.Close()
	return res.StatusCode == http.StatusOK
}

func (b *Balancer) acceptLoop() {
	for {
		client, err := b.listener.Accept()
		if err != nil {
			return
		}
		b.goroutines.Go(func() { b.proxyConn(client) })
	}
}

func (b *Balancer) proxyConn(client net.Conn) {
	defer client.Close()
	// The counter advances once for each connection. If it did so for each attempt, concurrent connections could make
	// all attempts of one of them go to the same target.
	first := int(b.roundRobinCounter.Add(1))
	for attempt := range 2 * len(b.targets) {
		i := (first + attempt) % len(b.targets)
		if attempt < len(b.targets) && b.isUnready[i].Load() {
			continue
		}
		backend, err := net.DialTimeout("tcp", b.targets[i], testkit.Deadline)
		if err != nil {
			continue
		}
		defer backend.Close()
		var wg sync.WaitGroup
		relay := func(dst, src net.Conn) {
			_, _ = io.Copy(dst, src)
			_ = dst.(*net.TCPConn).CloseWrite() // propagate the half-close
		}
		wg.Go(func() { relay(backend, client) })
		wg.Go(func() { relay(client, backend) })
		wg.Wait()
		return
	}
}
