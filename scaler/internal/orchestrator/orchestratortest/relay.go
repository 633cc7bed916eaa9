package orchestratortest

import (
	"context"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Relay is a proxy in front of an orchestrator's API that lets a test cut the connections.
type Relay struct {
	// Address is the relay's listen address, on the same network as its target.
	Address string

	mu          sync.Mutex
	open        map[net.Conn]bool
	refuseUntil time.Time // new connections are closed until then
}

// NewRelay starts a relay to the address to on network "unix" or "tcp". It stops when the test ends.
func NewRelay(t *testing.T, network, to string) *Relay {
	t.Helper()
	r := &Relay{open: map[net.Conn]bool{}}
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(t.TempDir(), "relay.sock")
	}
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), network, address)
	if err != nil {
		t.Fatal(err)
	}
	r.Address = listener.Addr().String()
	var wait sync.WaitGroup
	t.Cleanup(func() { listener.Close(); r.Cut(0); wait.Wait() }) //nolint:errcheck // the end of a test
	wait.Go(func() {
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			wait.Go(func() { r.proxyConn(t.Context(), from, network, to) })
		}
	})
	return r
}

func (r *Relay) proxyConn(ctx context.Context, from net.Conn, network, to string) {
	upstream, err := (&net.Dialer{}).DialContext(ctx, network, to)
	r.mu.Lock()
	refused := err != nil || time.Now().Before(r.refuseUntil)
	if !refused {
		r.open[from], r.open[upstream] = true, true
	}
	r.mu.Unlock()
	if refused {
		from.Close() //nolint:errcheck // that is the point
		if err == nil {
			upstream.Close() //nolint:errcheck // never used
		}
		return
	}
	var wait sync.WaitGroup
	wait.Go(func() { copyAndClose(upstream, from) })
	wait.Go(func() { copyAndClose(from, upstream) })
	wait.Wait()
	r.mu.Lock()
	delete(r.open, from)
	delete(r.open, upstream)
	r.mu.Unlock()
}

func copyAndClose(to, from net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				break
			}
		}
		if err != nil {
			break
		}
	}
	to.Close()   //nolint:errcheck // both ends are done
	from.Close() //nolint:errcheck // both ends are done
}

// Cut closes every connection, and rejects new ones for the duration refuse.
func (r *Relay) Cut(refuse time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuseUntil = time.Now().Add(refuse)
	for conn := range r.open {
		conn.Close() //nolint:errcheck // that is the point
	}
}
