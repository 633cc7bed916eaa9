package wake_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startingReplicaAt returns a starting replica with the given address and probe.
func startingReplicaAt(t *testing.T, address string, probe *wire.Probe) *wire.Replica {
	t.Helper()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	n, _ := strconv.Atoi(port)
	r := newReplica(1, starting)
	r.Host, r.Ports, r.Probe = host, []uint32{uint32(n)}, probe
	return r
}

// awaitHTTPReplica acquires a starting replica whose health check is served by handler, and returns the wait.
func awaitHTTPReplica(t *testing.T, handler http.HandlerFunc) time.Duration {
	t.Helper()
	l, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	fx := newFixture(t)
	c := fx.acquireAsync(t.Context(), 10*time.Second)
	synctest.Wait()
	fx.applyRecord(1, 1, startingReplicaAt(t, l.Addr().String(), &wire.Probe{
		Kind: wire.ProbeKind_PROBE_KIND_HTTP,
		Path: "/health",
	}))
	res := <-c
	if res.err != nil {
		t.Fatal(res.err)
	}
	res.lease.End()
	return res.elapsed
}

func TestEdgeProbesReleasePendingRequests(t *testing.T) {
	t.Parallel()
	t.Run("http: the first 2xx or 3xx releases the request", func(t *testing.T) {
		testkit.Simulate(t, func(t *testing.T) {
			var probes atomic.Int32
			took := awaitHTTPReplica(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/health" {
					t.Errorf("path of the probe = %s, want /health", r.URL.Path)
				}
				switch probes.Add(1) {
				case 1:
					w.WriteHeader(http.StatusServiceUnavailable)
				case 2, 3:
					<-r.Context().Done() // with two probes open, no third starts until one times out
				default:
					w.WriteHeader(http.StatusEarlyHints)
					http.Redirect(w, r, "http://elsewhere.invalid/", http.StatusFound)
				}
			})
			// The second probe times out at 1,025 ms, just before or after the check at that time.
			if probes.Load() != 4 || took < 1025*time.Millisecond || took > 1050*time.Millisecond {
				t.Errorf("%d probes in %v, want 4 in 1.025s to 1.05s", probes.Load(), took)
			}
		})
	})
	t.Run("http: a missing path is probed with backoff and found soon after it appears", func(t *testing.T) {
		testkit.Simulate(t, func(t *testing.T) {
			var probes atomic.Int32
			const pathDelay = 800 * time.Millisecond
			start := time.Now()
			took := awaitHTTPReplica(t, func(w http.ResponseWriter, r *http.Request) {
				probes.Add(1)
				if time.Since(start) < pathDelay {
					http.NotFound(w, r)
				}
			})
			// Each delay is a quarter of the time so far, rounded up to a multiple of 25 ms.
			if probes.Load() != 14 || took != 950*time.Millisecond {
				t.Errorf("%d probes in %v, want 14 in 950ms", probes.Load(), took)
			}
		})
	})
	t.Run("tcp: the request is released once the port is open", func(t *testing.T) {
		testkit.Simulate(t, func(t *testing.T) {
			fx := newFixture(t)
			address := testkit.FreeAddresses(t, 1)[0]
			c := fx.acquireAsync(t.Context(), 10*time.Second)
			fx.applyRecord(1, 1, startingReplicaAt(t, address, &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP}))
			time.Sleep(60 * time.Millisecond)
			l, err := socket.Listen(t.Context(), address)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			res := <-c
			if res.err != nil || res.elapsed != 75*time.Millisecond {
				t.Fatalf("%v after %v, want a replica at the next probe, after 75ms", res.err, res.elapsed)
			}
			res.lease.End()
		})
	})
}

// A network that drops the first packets to a new address must cost only one short probe, not the kernel's
// one-second retransmission. A network on which connecting is slow must still work.
func TestProbesCopeWithDroppedPacketsAndSlowConnects(t *testing.T) {
	t.Parallel()
	for name, network := range map[string]struct {
		packetLossDuration, connectTime, maxWait time.Duration
	}{
		"brief packet loss": {packetLossDuration: 200 * time.Millisecond, maxWait: 275 * time.Millisecond},
		"long packet loss":  {packetLossDuration: 5 * time.Second, maxWait: 5075 * time.Millisecond},
		"slow connect":      {connectTime: 300 * time.Millisecond, maxWait: 300 * time.Millisecond},
	} {
		for _, kind := range []wire.ProbeKind{wire.ProbeKind_PROBE_KIND_TCP, wire.ProbeKind_PROBE_KIND_HTTP} {
			t.Run(name+"/"+kind.String(), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var openDials atomic.Int32
					start := time.Now()
					fx := newFixtureWithDialer(t, func(ctx context.Context, _, _ string) (net.Conn, error) {
						if openDials.Add(1) > 2 {
							t.Error("more than two connect at one time")
						}
						defer openDials.Add(-1)
						var connected <-chan time.Time
						if time.Since(start) >= network.packetLossDuration {
							connected = time.After(network.connectTime)
						}
						select {
						case <-ctx.Done():
							return nil, ctx.Err()
						case <-connected:
						}
						edgeConn, replicaConn := net.Pipe()
						go func() {
							defer replicaConn.Close()
							if _, err := http.ReadRequest(bufio.NewReader(replicaConn)); err == nil {
								_, _ = io.WriteString(replicaConn, "HTTP/1.1 204 No Content\r\n\r\n")
							}
						}()
						return edgeConn, nil
					})
					c := fx.acquireAsync(t.Context(), 20*time.Second)
					r := newReplica(1, starting)
					r.Probe = &wire.Probe{Kind: kind, Path: "/health"}
					fx.applyRecord(1, 1, r)
					res := <-c
					if res.err != nil || res.elapsed > network.maxWait {
						t.Fatalf("%v after %v, want after %v at most", res.err, res.elapsed, network.maxWait)
					}
					res.lease.End()
				})
			})
		}
	}
}
