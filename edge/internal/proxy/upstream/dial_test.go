package upstream

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestDialRejectsForbiddenAddresses(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"169.254.169.254:80", "[fe80::1]:80", "224.0.0.1:80", "0.0.0.0:80", "[::]:80", "[::ffff:169.254.169.254]:80"} {
		conn, err := dial(t.Context(), "tcp", address)
		var dialErr *DialError
		if !errors.As(err, &dialErr) {
			t.Errorf("%s: %v, %v", address, conn, err)
		}
	}
}

func TestFullBacklogIsRedialed(t *testing.T) {
	t.Parallel()
	listener, unblock := testkit.FullListener(t)
	pool := New()
	defer pool.Close()
	_, err := pool.Open(t.Context(), listener.Addr().String(), Any)
	var dialErr *DialError
	if !errors.As(err, &dialErr) || !dialErr.Timeout() {
		t.Fatalf("a full listener: %v", err)
	}
	time.AfterFunc(2*DialTimeout, unblock)
	conn, err := openWithRedial(t.Context(), pool, Peer{Address: listener.Addr().String()}, Any)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	start := time.Now()
	if _, err := openWithRedial(ctx, pool, Peer{Address: listener.Addr().String()}, Any); !errors.Is(err, context.Canceled) || time.Since(start) > RedialTimeout/2 {
		t.Errorf("cancelled: %v after %v", err, time.Since(start))
	}
}
