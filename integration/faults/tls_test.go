package faults

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// internalListeners returns the stack's listeners that use TLS from the first byte. NATS routes start with a
// plaintext line, so they are tested in queue/internal/natsserver instead.
func internalListeners(c *cluster.Cluster) map[string]tlsListener {
	listeners := map[string]tlsListener{}
	for process, ports := range c.Ports() {
		for listenerName, port := range ports {
			l := tlsListener{address: fmt.Sprintf("127.0.0.1:%d", port)}
			switch {
			case strings.HasPrefix(process, "queue-") && listenerName == "raft":
				l.authorizedNames = []string{"queue", "queue-0"}
			case strings.HasPrefix(process, "queue-") && (listenerName == "api" || listenerName == "bus"):
				l.authorizedNames = []string{"edge", "edge-0"}
			case strings.HasPrefix(process, "scaler-") && listenerName == "api":
				l.authorizedNames = []string{"queue", "queue-0"}
			default:
				continue
			}
			listeners[process+" "+listenerName] = l
		}
	}
	return listeners
}

type tlsListener struct {
	address         string
	authorizedNames []string // certificate names that the listener authorizes
}

// errRejected means that the listener closed the connection during or right after the handshake.
var errRejected = errors.New("refused")

// rejectionWait is how long a listener must stay silent for a client to count as accepted.
const rejectionWait = 300 * time.Millisecond

// handshake connects and returns the listener's certificate. It also waits briefly for a rejection, which
// with TLS 1.3 arrives only after the client's handshake has completed.
func (l tlsListener) handshake(clientCert *tls.Certificate, wait time.Duration) (*x509.Certificate, error) {
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	if clientCert != nil {
		config.Certificates = []tls.Certificate{*clientCert}
	}
	raw, err := net.DialTimeout("tcp", l.address, testkit.Deadline)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	_ = raw.SetDeadline(time.Now().Add(testkit.Deadline))
	conn := tls.Client(raw, config)
	if err := conn.Handshake(); err != nil {
		return nil, fmt.Errorf("%w: %w", errRejected, err)
	}
	serverCert := conn.ConnectionState().PeerCertificates[0]
	// A listener that accepts the client either sends something (HTTP/2 settings, the NATS greeting) or, for
	// Raft, waits.
	_ = raw.SetReadDeadline(time.Now().Add(wait))
	_, err = conn.Read(make([]byte, 1))
	var netErr net.Error
	if err == nil || errors.As(err, &netErr) && netErr.Timeout() {
		return serverCert, nil
	}
	return serverCert, fmt.Errorf("%w: %w", errRejected, err)
}

// awaitAcceptance repeats the handshake, because a listener also closes a connection whose handshake is slow.
func (l tlsListener) awaitAcceptance(t *testing.T, clientCert *tls.Certificate) (cert *x509.Certificate, err error) {
	err = cluster.Await(t.Context(), 5*time.Second, func() error {
		cert, err = l.handshake(clientCert, rejectionWait)
		return err
	})
	return cert, err
}

// awaitRejection returns nil if the listener answers the certificate with a TLS alert. It repeats a handshake that
// ends without one, because a listener also closes a connection that is slow or idle.
func (l tlsListener) awaitRejection(t *testing.T, clientCert *tls.Certificate) error {
	wasAccepted := false
	err := cluster.Await(t.Context(), 5*time.Second, func() error {
		_, err := l.handshake(clientCert, testkit.Timeout(rejectionWait))
		wasAccepted = err == nil
		if wasAccepted || strings.Contains(err.Error(), "remote error: tls:") {
			return nil
		}
		return err
	})
	if wasAccepted {
		return errors.New("the listener accepted the client")
	}
	return err
}

func issueCert(t *testing.T, a *tlsconf.Authority, expiry time.Time, names ...string) *tls.Certificate {
	t.Helper()
	cert, key, err := a.Issue(expiry, names...)
	if err != nil {
		t.Error(err)
		return nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Error(err)
		return nil
	}
	return &pair
}

// TestCertificatesRotateUnderLoad runs the whole stack with mutual TLS. Every internal listener must reject
// unauthorized clients. Then the CA and all certificates are replaced under load. No process may restart, the
// queue must keep its term, and no accepted call may be lost, even when the leader is killed afterwards and
// all connections are re-established.
func TestCertificatesRotateUnderLoad(t *testing.T) {
	harness.TimedParallel(t)
	const clients = 16
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		Scalers:   2,
		NoRestart: true,
		Env:       []string{"SLIMFAAS_LOCAL_TLS=true"},
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "work",
			Annotations: map[string]string{
				"NumberParallelRequest": "64", "NumberParallelRequestPerPod": "64", "TimeoutSecondBeforeSetReplicasMin": "600",
			},
		}),
	})
	secretsDir := filepath.Join(c.State, "secrets")
	oldCA, err := tlsconf.LoadAuthority(filepath.Join(secretsDir, "authority", "ca.crt"),
		filepath.Join(secretsDir, "authority", "ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	newCA, err := tlsconf.NewAuthority(24 * time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	expiry := time.Now().Add(time.Hour)
	listeners := internalListeners(c)
	if len(listeners) != 11 { // three nodes' Raft, API and bus, two scalers' API
		t.Fatalf("TLS listeners = %v, want 11", slices.Sorted(maps.Keys(listeners)))
	}

	// The listeners are checked concurrently, because a successful handshake may wait for a read timeout.
	forEachListener := func(check func(name string, l tlsListener)) {
		var wg sync.WaitGroup
		for name, l := range listeners {
			wg.Go(func() { check(name, l) })
		}
		wg.Wait()
	}
	forEachListener(func(name string, l tlsListener) {
		if _, err := l.awaitAcceptance(t, issueCert(t, oldCA, expiry, l.authorizedNames...)); err != nil {
			t.Errorf("%s: an authorized certificate: %v", name, err)
		}
		for description, clientCert := range map[string]*tls.Certificate{
			"no certificate":              nil,
			"an unauthorized name":        issueCert(t, oldCA, expiry, "visitor"),
			"an expired certificate":      issueCert(t, oldCA, time.Now().Add(-time.Minute), l.authorizedNames...),
			"a certificate of another CA": issueCert(t, newCA, expiry, l.authorizedNames...),
		} {
			if err := l.awaitRejection(t, clientCert); err != nil {
				t.Errorf("%s: handshake with %s: %v, want a TLS alert", name, description, err)
			}
		}
		if err := checkRejectsPlaintext(l.address); err != nil {
			t.Errorf("%s: checking that plaintext is rejected: %v", name, err)
		}
	})

	pidByProcess := map[string]int{} // used to check that no process restarts
	for _, prefix := range []string{"queue-", "edge-", "scaler-"} {
		for _, name := range c.Names(prefix) {
			pidByProcess[name] = c.PID(name)
		}
	}

	var ledger history.Ledger
	var sentCount, acceptedCount atomic.Int64
	stop := make(chan struct{})
	var load sync.WaitGroup
	for client := range clients {
		load.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				a := harness.Enqueue(c, client%2, "work", fmt.Sprintf("%d-0", sentCount.Add(1)-1), "&ms=5")
				ledger.Add(a)
				if a.Outcome == history.OK {
					acceptedCount.Add(1)
				}
				harness.Sleep(40 * time.Millisecond) // think time
			}
		})
	}
	waitForAccepts := func(additionalCalls int64) {
		t.Helper()
		initialCount := acceptedCount.Load()
		c.Eventually(30*time.Second, "calls are accepted", func() error {
			if n := acceptedCount.Load() - initialCount; n < additionalCalls {
				return fmt.Errorf("%d of %d", n, additionalCalls)
			}
			return nil
		})
	}
	waitForAccepts(100)
	infoBefore, err := c.Info(0) // only now, so that elections before the rotation do not count
	harness.Must(t, err)

	role := func(process string) string { r, _, _ := strings.Cut(process, "-"); return r }
	rotate := func(step int, description string, replace func(dir, process string) error) {
		t.Helper()
		start := time.Now()
		for process := range pidByProcess {
			if err := replace(filepath.Join(secretsDir, process), process); err != nil {
				t.Fatal(err)
			}
		}
		c.Eventually(10*time.Second-time.Since(start), description+" is in use everywhere", func() error {
			for process := range pidByProcess {
				if got := strings.Count(c.Log(process), "certificates reloaded"); got < step {
					return fmt.Errorf("%s has loaded %d of %d rotations", process, got, step)
				}
			}
			return nil
		})
		t.Logf("%s: in use everywhere after %v", description, time.Since(start).Round(time.Millisecond))
		waitForAccepts(50)
	}
	bothCAs := slices.Concat(oldCA.PEM(), newCA.PEM())
	rotate(1, "trust in both authorities", func(dir, _ string) error {
		return atomicfile.Write(filepath.Join(dir, tlsconf.CAFile), bothCAs)
	})
	// The three files are written one by one. A process that reloads in between finds a certificate that does
	// not match its key, and waits for the next reload.
	rotate(2, "certificates of the new authority", func(dir, process string) error {
		return newCA.Write(dir, bothCAs, expiry, role(process), process)
	})
	rotate(3, "trust in the new authority alone", func(dir, _ string) error {
		return atomicfile.Write(filepath.Join(dir, tlsconf.CAFile), newCA.PEM())
	})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(newCA.PEM())
	forEachListener(func(name string, l tlsListener) {
		serverCert, err := l.awaitAcceptance(t, issueCert(t, newCA, expiry, l.authorizedNames...))
		if err != nil {
			t.Errorf("%s: the new CA's certificate: %v", name, err)
		} else if _, err := serverCert.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
			t.Errorf("%s shows a certificate of the old CA", name)
		}
		oldCert := issueCert(t, oldCA, expiry, l.authorizedNames...)
		if err := l.awaitRejection(t, oldCert); err != nil {
			t.Errorf("%s: the old CA's certificate: %v", name, err)
		}
	})
	infoAfter, err := c.Info(0)
	if err != nil || infoAfter.Queue.Term != infoBefore.Queue.Term || infoAfter.Scaler.Epoch != infoBefore.Scaler.Epoch {
		t.Errorf("a leader was lost: %+v, before %+v, %v", infoAfter, infoBefore, err)
	}
	for process, pid := range pidByProcess {
		if c.PID(process) != pid {
			t.Errorf("%s has restarted", process)
		}
	}

	leader := c.QueueLeader(1)
	c.Kill(leader) // forces new connections with the new certificates
	waitForAccepts(200)
	close(stop)
	load.Wait()
	harness.CheckLedger(t, c, rec, "work", &ledger)
	if status, body, err := c.Get(0, "/cluster"); err != nil || status != http.StatusOK ||
		!bytes.Contains(body, []byte("scaler-")) {
		t.Errorf("GET /cluster = %d %s, %v, want 200 with a scaler", status, body, err)
	}
}

// checkRejectsPlaintext returns nil if a listener responds to a plaintext request with nothing, or only with
// an error that demands TLS.
func checkRejectsPlaintext(address string) error {
	conn, err := net.DialTimeout("tcp", address, testkit.Deadline)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		return nil
	}
	respBody, _ := io.ReadAll(conn)
	if len(respBody) > 0 && respBody[0] != 0x15 /* a TLS alert */ && !bytes.Contains(respBody, []byte("400 Bad Request")) {
		return fmt.Errorf("a plaintext request got %q", respBody)
	}
	return nil
}
