package hostdial

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

const timeout = 200 * time.Millisecond

func listen(t *testing.T, address string) (port string) {
	t.Helper()
	var config net.ListenConfig
	l, err := config.Listen(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return port
}

func expectConnection(t *testing.T, d *Dialer, address string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "a dial succeeds", func() bool {
		conn, err := d.DialContext(t.Context(), "tcp", address)
		return err == nil && conn.Close() == nil
	})
}

func expectTimeout(t *testing.T, d *Dialer, address string) {
	t.Helper()
	_, err := d.DialContext(t.Context(), "tcp", address)
	if failure, ok := errors.AsType[*net.OpError](err); !ok || failure.Op != "dial" || !failure.Timeout() {
		t.Fatalf("got %v, want a dial timeout", err)
	}
}

func TestSlowLookupServesLaterDials(t *testing.T) {
	t.Parallel()
	port := listen(t, "127.0.0.1:0")
	respond := make(chan struct{}, 1)
	defer close(respond)
	d := &Dialer{
		Timeout: timeout,
		lookupHost: func(ctx context.Context, _ string) ([]string, error) {
			<-respond
			return []string{"127.0.0.1"}, ctx.Err()
		},
	}
	address := rand.Text() + ":" + port // all dialers share the answers for a name
	expectTimeout(t, d, address)
	respond <- struct{}{}
	expectConnection(t, d, address)
}

func TestSilentFirstAddressIsSkipped(t *testing.T) {
	t.Parallel()
	silent, _ := testkit.FullListener(t)
	_, port, _ := net.SplitHostPort(silent.Addr().String())
	const workingIP = "127.213.0.1" // no other test uses it, so the same port is free there
	listen(t, workingIP+":"+port)
	d := &Dialer{
		Timeout: timeout,
		lookupHost: func(context.Context, string) ([]string, error) {
			return []string{"127.0.0.1", workingIP}, nil
		},
	}
	expectTimeout(t, d, silent.Addr().String())
	expectConnection(t, d, "queue:"+port)
}

func TestLastAddressesOutlastOutageButNotRemoval(t *testing.T) {
	t.Parallel()
	address := rand.Text() + ":" + listen(t, "127.0.0.1:0")
	outage := &net.DNSError{Err: "connection refused", IsTemporary: true}
	removal := &net.DNSError{Err: "no such host", IsNotFound: true}
	for _, step := range []struct {
		name         string
		lookupErr    error
		wantConnects bool
	}{
		{"an outage before the first answer", outage, false},
		{"an answer", nil, true},
		{"an outage", outage, true},
		{"it goes on", outage, true},
		{"no such host", removal, false},
		{"an outage after that", outage, false},
	} {
		d := &Dialer{ // a new one, which has never dialed
			Timeout: time.Minute,
			lookupHost: func(context.Context, string) ([]string, error) {
				if step.lookupErr != nil {
					return nil, step.lookupErr
				}
				return []string{"127.0.0.1"}, nil
			},
		}
		conn, err := d.DialContext(t.Context(), "tcp", address)
		if (err == nil) != step.wantConnects {
			t.Errorf("%s: DialContext() = %v, want a connection: %t", step.name, err, step.wantConnects)
		}
		if err == nil {
			_ = conn.Close()
		}
	}
}
