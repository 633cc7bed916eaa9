package upstream

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestCheckDialAddress(t *testing.T) {
	t.Parallel()
	for address, allowed := range map[string]bool{
		"169.254.169.254:80": false, "[::ffff:169.254.169.254]:80": false, "[fe80::1]:80": false,
		"224.0.0.1:80": false, "0.0.0.0:80": false, "[::]:80": false,
		"127.0.0.1:80": true, "10.0.0.1:80": true,
	} {
		if err := checkDialAddress("tcp", address, nil); (err == nil) != allowed {
			t.Errorf("%s: error %v, want allowed = %v", address, err, allowed)
		}
	}
}

// Without the check, a dial to the unspecified address would reach the test's own listener.
func TestDialRejectsForbiddenAddress(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	conn, err := dial(t.Context(), nil, "tcp", "0.0.0.0:"+port)
	if _, ok := errors.AsType[*DialError](err); !ok {
		t.Errorf("dial = %v, %v; want a DialError", conn, err)
	}
}

func TestFullBacklogIsRedialed(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	listener, unblock := testkit.FullListener(t)
	pool := New()
	defer pool.Close()
	_, err := pool.Open(t.Context(), listener.Addr().String(), ReuseAny)
	var dialErr *DialError
	if !errors.As(err, &dialErr) || !dialErr.Timeout() {
		t.Fatalf("a full listener: %v", err)
	}
	time.AfterFunc(2*DialTimeout, unblock)
	conn, err := openWithRedial(t.Context(), pool, Peer{Address: listener.Addr().String()}, ReuseAny)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	start := time.Now()
	if _, err := openWithRedial(ctx, pool, Peer{Address: listener.Addr().String()}, ReuseAny); !errors.Is(err,
		context.Canceled) {
		t.Errorf("openWithRedial() = %v after %v, want context.Canceled", err, time.Since(start))
	}
	testkit.CheckDuration(t, "a cancelled dial", time.Since(start), RedialTimeout/2)
}
