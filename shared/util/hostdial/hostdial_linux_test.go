package hostdial

import (
	"context"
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
	expectTimeout(t, d, "queue:"+port)
	respond <- struct{}{}
	expectConnection(t, d, "queue:"+port)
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
