package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestGRPCCallWithLoginSharesNoConnection(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.RemoteAddr)
	}))
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	closed := make(chan string, 10)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			closed <- c.RemoteAddr().String()
		}
	}
	server.Start()
	defer server.Close()
	pool := NewPool(Options{IdleTimeout: time.Hour})
	defer pool.Close()
	call := func(authorization ...string) (peer string, err error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, server.URL, nil)
		r.Header["Authorization"] = authorization
		resp, err := pool.RoundTripGRPC(r)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return string(body), err
	}
	before, _ := call()
	withLogin, err := call("Negotiate abc")
	after, _ := call()
	if err != nil || withLogin == before || after != before {
		t.Fatalf("connections %q, %q with the login, %q: %v", before, withLogin, after, err)
	}
	if peer := <-closed; peer != withLogin {
		t.Errorf("%s was closed instead of %s", peer, withLogin)
	}
	_ = server.Listener.Close()
	var dialErr *DialError
	if _, err := call("Negotiate abc"); !errors.As(err, &dialErr) {
		t.Errorf("%v allows no failover", err)
	}
}
