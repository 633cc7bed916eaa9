package raftnode

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// issueCert writes a certificate for the given DNS names into a new directory that trusts only ca. It returns
// the loaded files and the directory. A node's certificate has two names: its role, "queue", and its member
// name.
func issueCert(t *testing.T, ca *tlsconf.Authority, names ...string) (*tlsconf.Files, string) {
	t.Helper()
	dir := t.TempDir()
	// nil makes ca the only trusted CA.
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), names...); err != nil {
		t.Fatal(err)
	}
	f, err := tlsconf.Open(dir, testLog(t), names...)
	if err != nil {
		t.Fatal(err)
	}
	return f, dir
}

// newTLSCluster starts three nodes with TLS. dirs are their certificate directories.
func newTLSCluster(t *testing.T, ca *tlsconf.Authority) (c *cluster, dirs []string) {
	c = newCluster(t, 3, func(config *Config) {
		var dir string
		config.TLS, dir = issueCert(t, ca, "queue", config.Name)
		dirs = append(dirs, dir)
	})
	return c, dirs
}

func TestOnlyMembersMayConnect(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		ca := tlstest.NewAuthority(t)
		c, _ := newTLSCluster(t, ca)
		// Commit an arbitrary call (number 1, payload "x") to check that the members reach each other.
		c.mustPropose(acceptCallCommands(1, []byte("x")))
		c.waitForEqualStates()
		address := c.configs[0].Members[0].RaftAddress
		member, _ := issueCert(t, ca, "queue", "queue-1")
		nonMember, _ := issueCert(t, ca, "queue", "queue-9")
		edge, _ := issueCert(t, ca, "edge")
		otherCA, _ := issueCert(t, tlstest.NewAuthority(t), "queue-1")
		// The argument of Client holds the names to accept in the server's certificate.
		for _, tc := range []struct {
			name         string
			config       *tls.Config // nil: no TLS
			wantAccepted bool
		}{
			{"a member", member.Client(tlsconf.Names("queue-0")), true},
			{"a queue node that is no member", nonMember.Client(tlsconf.Names("queue-0")), false},
			{"an edge", edge.Client(tlsconf.Names("queue-0")), false},
			{"a member's name from another CA", clientWithoutVerification(otherCA), false},
			{"no client certificate", &tls.Config{InsecureSkipVerify: true}, false},
			{"no TLS", nil, false},
		} {
			// An accepted connection stays open and waits for a command; a rejected one is closed.
			raw, err := (&socket.Dialer{}).DialContext(t.Context(), "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			conn := raw
			if tc.config != nil {
				conn = tls.Client(raw, tc.config)
			}
			timeout := 500 * time.Millisecond // an accepted connection runs into this timeout
			if !tc.wantAccepted {
				timeout = 5 * time.Second
			}
			_ = raw.SetDeadline(time.Now().Add(timeout))
			if tc.config == nil {
				_, _ = conn.Write(make([]byte, 256)) // RPC type 0: an append
			}
			_, err = io.ReadFull(conn, make([]byte, 1))
			if accepted := isTimeout(err); accepted != tc.wantAccepted {
				t.Errorf("%s: connection accepted = %t (read: %v), want %t", tc.name, accepted, err, tc.wantAccepted)
			}
			_ = raw.Close()
		}
	})
}

// clientWithoutVerification returns a client configuration that presents f's certificate and accepts any
// server.
func clientWithoutVerification(f *tlsconf.Files) *tls.Config {
	c := f.Client(tlsconf.Names())
	c.VerifyConnection = nil
	return c
}

// The server has the certificate of queue-1. Dialing it must succeed for queue-1, and fail for queue-2.
func TestDialVerifiesMemberName(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewAuthority(t)
	serverCert, _ := issueCert(t, ca, "queue", "queue-1")
	l, err := tls.Listen("tcp", "127.0.0.1:0", serverCert.Server(tlsconf.Names("queue-0")))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ownCert, _ := issueCert(t, ca, "queue", "queue-0")
	go func() { // exits when the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.(*tls.Conn).Handshake()
			_ = conn.Close()
		}
	}()
	for name, wantOK := range map[string]bool{"queue-1": true, "queue-2": false} {
		s, err := transport.NewStreamLayer(t.Context(), transport.StreamOptions{
			ListenAddress:  "127.0.0.1:0",
			TLS:            ownCert,
			MemberResolver: &addressResolver{},
			CheckIdentity:  func(transport.NewConn) error { return nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		conn, err := s.Dial(raft.ServerAddress(name+"@"+l.Addr().String()), testkit.Deadline)
		if (err == nil) != wantOK {
			t.Errorf("Dial() to the address of %s: error = %v, want success: %t", name, err, wantOK)
		}
		if conn != nil {
			_ = conn.Close()
		}
	}
}

func TestStalledHandshakesTimeOutAndBlockNoMember(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		ca := tlstest.NewAuthority(t)
		c, _ := newTLSCluster(t, ca)
		leader := c.waitForLeader()
		address := c.configs[leader].Members[leader].RaftAddress
		startedAt := time.Now()
		var idleConns []net.Conn
		for range 2 * transport.MaxHandshakes {
			conn, err := (&socket.Dialer{}).DialContext(t.Context(), "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			idleConns = append(idleConns, conn)
		}
		c.mustPropose(acceptCallCommands(1, []byte("x"))) // established connections are not affected by the limit
		for _, conn := range idleConns {
			_ = conn.SetReadDeadline(time.Now().Add(2 * transport.IOTimeout))
			if _, err := conn.Read(make([]byte, 1)); isTimeout(err) {
				t.Fatal("a silent connection is still open")
			}
			_ = conn.Close()
		}
		checkElapsed(t, "closing the silent connections", startedAt, 5*time.Second)
		follower := (leader + 1) % 3
		c.kill(follower) // forces new connections
		c.start(follower)
		c.mustPropose(acceptCallCommands(2, []byte("y")))
		c.waitForEqualStates()
	})
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}

func TestCertificatesAndCARotateWithoutRestart(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		oldCA, newCA := tlstest.NewAuthority(t), tlstest.NewAuthority(t)
		c, dirs := newTLSCluster(t, oldCA)
		c.mustPropose(acceptCallCommands(1, []byte("x")))
		bothCAsPEM := append(append([]byte{}, oldCA.PEM()...), newCA.PEM()...)
		expiresAt := time.Now().Add(time.Hour)
		// The second argument of Write holds the CAs to trust; nil means only the issuer. The steps are: trust
		// both CAs, switch to certificates from the new one, and stop trusting the old one.
		for _, step := range []func(dir, name string) error{
			func(dir, name string) error { return oldCA.Write(dir, bothCAsPEM, expiresAt, "queue", name) },
			func(dir, name string) error { return newCA.Write(dir, bothCAsPEM, expiresAt, "queue", name) },
			func(dir, name string) error { return newCA.Write(dir, nil, expiresAt, "queue", name) },
		} {
			for i, dir := range dirs {
				if err := step(dir, c.configs[i].Name); err != nil {
					t.Fatal(err)
				}
				changed, err := c.configs[i].TLS.Reload()
				if err != nil {
					t.Fatalf("Reload() on node %d failed: %v", i, err)
				}
				if !changed {
					t.Fatalf("Reload() on node %d found no change, want it to load the new files", i)
				}
			}
		}
		leader := c.waitForLeader()
		c.kill(leader) // the other two continue with the reloaded certificates
		c.mustPropose(acceptCallCommands(2, []byte("y")))
		c.start(leader)
		c.mustPropose(acceptCallCommands(3, []byte("z")))
		c.waitForEqualStates()
		retiredCert, _ := issueCert(t, oldCA, "queue", "queue-1")
		raw, err := (&socket.Dialer{}).DialContext(t.Context(), "tcp", c.configs[0].Members[0].RaftAddress)
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		_ = raw.SetDeadline(time.Now().Add(5 * time.Second))
		_, err = tls.Client(raw, clientWithoutVerification(retiredCert)).Read(make([]byte, 1))
		if err == nil {
			t.Fatal("a read with a certificate from the retired CA succeeded, want a rejection")
		}
		if isTimeout(err) {
			t.Errorf("a read with a certificate from the retired CA timed out (%v), want a rejection", err)
		}
	})
}
