package tlsconf

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

var discardLog = slog.New(slog.DiscardHandler)

func newAuthority(t *testing.T) *Authority {
	t.Helper()
	a, err := NewAuthority(24 * time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// openNewFiles issues a certificate into a new directory, and opens it.
func openNewFiles(t *testing.T, ca *Authority, names ...string) (*Files, string) {
	t.Helper()
	dir := t.TempDir()
	issueCertFiles(t, ca, dir, nil, names...)
	f, err := Open(dir, discardLog, names...)
	if err != nil || f == nil {
		t.Fatalf("Open(%s) = %v, %v, want the certificate files and no error", dir, f, err)
	}
	return f, dir
}

// issueCertFiles has ca issue a new certificate for dnsNames, and writes it to dir with its key. caBundle
// holds the CAs to trust; nil means only ca.
func issueCertFiles(t *testing.T, ca *Authority, dir string, caBundle []byte, dnsNames ...string) {
	t.Helper()
	if err := ca.Write(dir, caBundle, time.Now().Add(time.Hour), dnsNames...); err != nil {
		t.Fatal(err)
	}
}

// handshake connects over loopback. The server sends one byte, because a TLS 1.3 client learns that it was
// rejected only when it reads.
func handshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var wg sync.WaitGroup
	wg.Go(func() {
		c, err := l.Accept()
		if err != nil {
			serverErr = err
			return
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		_, serverErr = c.Write([]byte{1})
	})
	wg.Go(func() {
		var d net.Dialer
		raw, err := d.DialContext(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			clientErr = err
			return
		}
		defer raw.Close()
		_ = raw.SetDeadline(time.Now().Add(testkit.Deadline))
		_, clientErr = io.ReadFull(tls.Client(raw, client), make([]byte, 1))
	})
	wg.Wait()
	return serverErr, clientErr
}

func TestHandshakeRequiresTrustedCAAndExpectedName(t *testing.T) {
	t.Parallel()
	trustedCA, foreignCA := newAuthority(t), newAuthority(t)
	queue, _ := openNewFiles(t, trustedCA, "queue", "queue-0")
	edge, _ := openNewFiles(t, trustedCA, "edge")
	untrusted, _ := openNewFiles(t, foreignCA, "edge")
	server := queue.Server(Names("edge", "scaler"))
	for _, c := range []struct {
		name                         string
		client                       *tls.Config
		wantServerErr, wantClientErr string // substring of each side's error; empty means success
	}{
		{"an edge", edge.Client(Names("queue")), "", ""},
		{"an edge that expects this node's name", edge.Client(Names("queue-0")), "", ""},
		{"an edge that expects another name", edge.Client(Names("queue-1")), "bad certificate",
			`has the DNS names ["queue" "queue-0"], expected one of ["queue-1"]`},
		{"a queue node, where none is expected", queue.Client(Names("queue")),
			`has the DNS names ["queue" "queue-0"], expected one of ["edge" "scaler"]`, "bad certificate"},
		{"an untrusted client that skips verification", clientWithoutVerification(untrusted), "unknown authority",
			"bad certificate"},
		{"an untrusted client", untrusted.Client(Names("queue")), "bad certificate", "unknown authority"},
		{"a client without a certificate", &tls.Config{InsecureSkipVerify: true}, "didn't provide a certificate",
			"certificate required"},
		{"TLS 1.2", &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}, "unsupported versions",
			"protocol version"},
	} {
		serverErr, clientErr := handshake(t, server, c.client)
		for _, side := range []struct {
			name string
			err  error
			want string
		}{{"server", serverErr, c.wantServerErr}, {"client", clientErr, c.wantClientErr}} {
			if (side.err == nil) != (side.want == "") || side.err != nil && !strings.Contains(side.err.Error(), side.want) {
				t.Errorf("%s: the %s says %v, expected %q", c.name, side.name, side.err, side.want)
			}
		}
	}
}

// clientWithoutVerification returns a configuration that presents f's certificate and accepts any server.
func clientWithoutVerification(f *Files) *tls.Config {
	c := f.Client(Names())
	c.VerifyConnection = nil
	return c
}

func TestExpiredPeersAreRefused(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	queue, _ := openNewFiles(t, ca, "queue")
	cert, key, err := ca.Issue(time.Now().Add(-time.Minute), "edge")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	expired := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
	if err, _ := handshake(t, queue.Server(Names("edge")), expired); err == nil ||
		!strings.Contains(err.Error(), "expired") {
		t.Errorf("the server says %v", err)
	}
	if _, err := handshake(t, expired, queue.Client(Names("edge"))); err == nil ||
		!strings.Contains(err.Error(), "expired") {
		t.Errorf("the client says %v", err)
	}
}

func TestCARotationAppliesToNewConnections(t *testing.T) {
	t.Parallel()
	oldCA, newCA := newAuthority(t), newAuthority(t)
	bothCAs := slices.Concat(oldCA.PEM(), newCA.PEM())
	queue, queueDir := openNewFiles(t, oldCA, "queue")
	edge, edgeDir := openNewFiles(t, oldCA, "edge")
	unrotatedEdge, _ := openNewFiles(t, oldCA, "edge")
	server, client := queue.Server(Names("edge")), edge.Client(Names("queue"))
	reloadAndConnect := func(step string) {
		t.Helper()
		for _, f := range []*Files{queue, edge} {
			if _, err := f.Reload(); err != nil {
				t.Fatalf("%s: Reload(): %v", step, err)
			}
		}
		if serverErr, clientErr := handshake(t, server, client); serverErr != nil || clientErr != nil {
			t.Fatalf("%s: handshake errors = %v at the server and %v at the client, want none", step, serverErr, clientErr)
		}
	}
	reloadAndConnect("before")
	// Rotation: trust both CAs, replace the certificates, then drop the old CA.
	for _, dir := range []string{queueDir, edgeDir} {
		if err := atomicfile.Write(filepath.Join(dir, CAFile), bothCAs); err != nil {
			t.Fatal(err)
		}
		reloadAndConnect("both authorities")
	}
	issueCertFiles(t, newCA, queueDir, bothCAs, "queue")
	reloadAndConnect("the queue's new certificate")
	issueCertFiles(t, newCA, edgeDir, bothCAs, "edge")
	reloadAndConnect("both new certificates")
	for _, dir := range []string{queueDir, edgeDir} {
		if err := atomicfile.Write(filepath.Join(dir, CAFile), newCA.PEM()); err != nil {
			t.Fatal(err)
		}
	}
	reloadAndConnect("the new authority alone")
	if err, _ := handshake(t, server, clientWithoutVerification(unrotatedEdge)); err == nil ||
		!strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("a certificate of the old authority: %v", err)
	}
}

func TestInvalidFilesKeepPreviousCredentials(t *testing.T) {
	t.Parallel()
	ca, otherCA := newAuthority(t), newAuthority(t)
	for name, c := range map[string]struct {
		corrupt func(dir string) error
		wantErr string
	}{
		"a key of another certificate": {func(dir string) error {
			_, key, err := ca.Issue(time.Now().Add(time.Hour), "edge")
			return errors.Join(err, atomicfile.Write(filepath.Join(dir, KeyFile), key))
		}, "private key does not match"},
		"a CA that did not issue the certificate": {func(dir string) error {
			return atomicfile.Write(filepath.Join(dir, CAFile), otherCA.PEM())
		}, "unknown authority"},
		"a certificate for another program": {func(dir string) error {
			return ca.Write(dir, nil, time.Now().Add(time.Hour), "scaler")
		}, `needs "edge"`},
		"an expired certificate": {func(dir string) error {
			return ca.Write(dir, nil, time.Now().Add(-time.Minute), "edge")
		}, "expired"},
		"a file that is gone": {func(dir string) error { return os.Remove(filepath.Join(dir, KeyFile)) }, "no such file"},
		"no PEM": {func(dir string) error {
			return atomicfile.Write(filepath.Join(dir, CAFile), []byte("x"))
		}, "no PEM certificate"},
	} {
		f, dir := openNewFiles(t, ca, "edge")
		before := f.current.Load()
		if err := c.corrupt(dir); err != nil {
			t.Fatal(err)
		}
		if changed, err := f.Reload(); changed || err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v, %v; expected %q", name, changed, err, c.wantErr)
		}
		if f.current.Load() != before {
			t.Errorf("%s: the old ones are not in use", name)
		}
		if _, err := Open(dir, discardLog, "edge"); err == nil {
			t.Errorf("%s: Open succeeded", name)
		}
	}
}

func TestOpenRequiresAllFilesOrNone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, d := range []string{"", dir} {
		if f, err := Open(d, discardLog); f != nil || err != nil {
			t.Errorf("Open(%q) = %v, %v", d, f, err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, CAFile), newAuthority(t).PEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, discardLog); err == nil || !strings.Contains(err.Error(), "tls.crt and tls.key is missing") {
		t.Errorf("Open says %v", err)
	}
}

func TestRunReloadsFilesAndLogsErrorsOnce(t *testing.T) {
	t.Parallel()
	var log logBuffer
	synctest.Test(t, func(t *testing.T) {
		// The synctest clock starts in the year 2000, so the certificates must be issued inside the bubble.
		ca := newAuthority(t)
		dir := t.TempDir()
		issueCertFiles(t, ca, dir, nil, "edge")
		f, err := Open(dir, slog.New(slog.NewTextHandler(&log, nil)), "edge")
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { _ = f.Run(ctx) })
		synctest.Wait()
		before := f.NotAfter()
		if err := atomicfile.Write(filepath.Join(dir, CAFile), []byte("x")); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(5 * reloadInterval)
		if got := strings.Count(log.String(), "cannot be used"); got != 1 {
			t.Errorf("logged %d times:\n%s", got, &log)
		}
		issueCertFiles(t, ca, dir, nil, "edge")
		synctest.Sleep(reloadInterval)
		if !strings.Contains(log.String(), "certificates reloaded") || !f.NotAfter().After(before) {
			t.Errorf("until %v, before %v:\n%s", f.NotAfter(), before, &log)
		}
		// Less than a tenth of the certificate's one-hour validity then remains.
		synctest.Sleep(57 * time.Minute)
		if got := strings.Count(log.String(), "expires soon"); got != 1 {
			t.Errorf("warned %d times:\n%s", got, &log)
		}
		stop()
		run.Wait()
	})
}

// logBuffer collects log output. It needs a lock because the race detector does not treat the fake clock as
// synchronization.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestAuthoritySaveAndLoad(t *testing.T) {
	t.Parallel()
	savedCA, dir := newAuthority(t), t.TempDir()
	certFile, keyFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key")
	if err := savedCA.Save(certFile, keyFile); err != nil {
		t.Fatal(err)
	}
	loadedCA, err := LoadAuthority(certFile, keyFile)
	if err != nil {
		t.Fatalf("LoadAuthority(): %v", err)
	}
	if got, want := loadedCA.PEM(), savedCA.PEM(); !bytes.Equal(got, want) {
		t.Fatalf("PEM() of the loaded CA = %s, want %s", got, want)
	}
	if got, want := loadedCA.NotAfter(), savedCA.NotAfter(); !got.Equal(want) {
		t.Fatalf("NotAfter() of the loaded CA = %v, want %v", got, want)
	}
	cert, key, err := loadedCA.Issue(time.Now().Add(time.Hour), "edge")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(savedCA.certificate)
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "edge"}); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(keyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info, err)
	}
}
