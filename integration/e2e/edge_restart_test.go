package integration

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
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

// url returns the balancer's base URL.
func (b *Balancer) url() string { return "http://" + b.listener.Addr().String() }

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

// This is fault E13. Two edges behind a balancer are restarted in turn, several times. No call may fail or be
// interrupted.
func TestChaosEdgeRollingRestart(t *testing.T) {
	rounds, perSecond, pause := 3, 100, 500*time.Millisecond
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds, perSecond, pause = 20, 200, 2500*time.Millisecond // at least 10,000 calls
	}
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: rec.functionsYAML(Function{name: "work", annotations: map[string]string{"ReplicasMin": "2"}})})
	b := StartBalancer(t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second}}
	defer client.CloseIdleConnections()
	call := func() error {
		res, err := client.Get(b.url() + "/function/work/?ms=20")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		return checkStatus(res.StatusCode, 200, body, err)
	}
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		sent, failed, first := callAtRate(t.Context(), perSecond, stop, call)
		t.Logf("%d calls, %d failed", sent, failed)
		if failed > 0 {
			done <- fmt.Errorf("%d of %d calls failed, the first: %w", failed, sent, first)
			return
		}
		done <- nil
	}()
	for round := range rounds {
		restartEdge(c, round%2)
		Sleep(pause)
	}
	close(stop)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if cut := rec.interrupted(t, "work"); len(cut) > 0 {
		t.Errorf("%d calls were interrupted, the first: %+v", len(cut), cut[0])
	}
}

// restartEdge sends SIGTERM to edge n and waits until its replacement is ready.
func restartEdge(c *cluster.Cluster, n int) {
	before := c.PID(fmt.Sprintf("edge-%d", n))
	c.Signal(fmt.Sprintf("edge-%d", n), syscall.SIGTERM)
	waitForEdgeRestart(c, n, before)
}

// waitForEdgeRestart waits until edge n is ready and runs with a pid other than before.
func waitForEdgeRestart(c *cluster.Cluster, n, before int) {
	name := fmt.Sprintf("edge-%d", n)
	c.Eventually(45*time.Second, name+" is back and ready", func() error {
		if now := c.PID(name); now == 0 || now == before {
			return errNotYet
		}
		status, body, err := c.Get(n, "/ready")
		return checkStatus(status, http.StatusOK, body, err)
	})
}
