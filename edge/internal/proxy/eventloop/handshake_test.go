package eventloop_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
)

func ntlmCredentials(message string) string {
	return "NTLM " + base64.StdEncoding.EncodeToString([]byte("NTLMSSP\x00"+message))
}

// startChallengingServer starts a replica that accepts a reply only on the connection that has issued its challenge.
// The response body is the connection's user.
func startChallengingServer(t *testing.T, lastChallenge *atomic.Int64) string {
	type state struct{ challenge, user string }
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := r.Context().Value(loginStateKey{}).(*state)
		token, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Header.Get("Authorization"), "NTLM "))
		switch message := strings.TrimPrefix(string(token), "NTLMSSP\x00"); {
		case message == "\x01":
			*s = state{challenge: fmt.Sprint(lastChallenge.Add(1))}
			w.Header().Set("Challenge", s.challenge)
		case message != "":
			challenge, user, _ := strings.Cut(message[1:], " ")
			if challenge != s.challenge {
				user = ""
			}
			*s = state{user: user}
		default:
			s.challenge = ""
		}
		if s.user == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, s.user)
	}))
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, loginStateKey{}, &state{})
	}
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestConcurrentHTTP2StreamsLogIn(t *testing.T) {
	t.Parallel()
	var lastChallenge atomic.Int64
	e := startEdge(t, edgetest.Config{FastPath: true},
		startChallengingServer(t, &lastChallenge), startChallengingServer(t, &lastChallenge))
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	var streams sync.WaitGroup
	for _, user := range []string{"alice", "bob", ""} {
		conn, err := transport.NewClientConn(t.Context(), "http", e.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		get := func(authorization ...string) (servedAs, challenge string) {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+e.Addr+"/function/app/", nil)
			r.Header["Authorization"] = authorization
			resp, err := conn.RoundTrip(r)
			if err != nil {
				return err.Error(), ""
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return string(body), resp.Header.Get("Challenge")
		}
		for range 20 {
			streams.Go(func() {
				for range 3 {
					if got, _ := get(); got != "" && got != user {
						t.Errorf("%q was served as %q", user, got)
					}
					if user == "" {
						continue
					}
					_, challenge := get(ntlmCredentials("\x01"))
					if got, _ := get(ntlmCredentials("\x03" + challenge + " " + user)); got != user {
						t.Errorf("%q logged in as %q", user, got)
					}
				}
			})
		}
	}
	streams.Wait()
}
