package async

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A handler that prints its progress has sent its status before it does the work.
func TestBrokenStreamedResponseIsNoSuccess(t *testing.T) {
	for name, c := range map[string]struct {
		status     int
		keepResult bool
		hangs      bool
		want       wire.TryOutcome
	}{
		"crash":                    {status: 200, want: outcomeNoResponse},
		"crash with a kept result": {status: 200, keepResult: true, want: outcomeNoResponse},
		"crash after 202":          {status: 202, want: outcomeResponded},
		"crash after 400":          {status: 400, want: outcomeResponded},
		"open at the timeout":      {status: 200, hangs: true, want: outcomeNoResponse},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				queue := newFakeQueue(t)
				startEdge(t, queue).startReplica(func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					w.WriteHeader(c.status)
					_, _ = io.WriteString(w, "step 1\n")
					_ = http.NewResponseController(w).Flush()
					if c.hangs {
						<-r.Context().Done()
					}
					panic(http.ErrAbortHandler)
				})
				stream := queue.nextStream().sendWelcome(1)
				grant := newGrant(t, 1, postRequest("/"))
				grant.KeepResult = c.keepResult
				grant.DeadlineMs = 300
				stream.sendGrant(grant)
				if got := stream.awaitResult().GetOutcome(); got != c.want {
					t.Errorf("outcome = %v, want %v", got, c.want)
				}
			})
		})
	}
}

// gunicorn closes the connection after a response. If the handler has ignored the request body, the kernel resets the
// connection, and discards what it has not sent yet.
func TestResetAfterIgnoredBodyIsNoCrash(t *testing.T) {
	for connection, want := range map[string]wire.TryOutcome{"close": outcomeResponded, "keep-alive": outcomeNoResponse} {
		t.Run(connection, func(t *testing.T) {
			queue := newFakeQueue(t)
			startEdge(t, queue).startReplica(func(w http.ResponseWriter, _ *http.Request) {
				conn, _, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()
				_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: "+connection+"\r\n\r\n")
				_ = conn.(*net.TCPConn).SetLinger(0)
			})
			stream := queue.nextStream().sendWelcome(1)
			stream.sendGrant(newGrant(t, 1, postRequest("/")))
			if got := stream.awaitResult().GetOutcome(); got != want {
				t.Errorf("outcome = %v, want %v", got, want)
			}
		})
	}
}

// PHP and WSGI servers end a handler whose caller has disconnected.
func TestLongStreamedResponseIsReadToItsEnd(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		requestErrs := make(chan error, 1)
		startEdge(t, queue).startReplica(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = w.Write(make([]byte, 2*wire.MaxResponseBody))
			select {
			case <-r.Context().Done():
			case <-time.After(100 * time.Millisecond):
			}
			requestErrs <- r.Context().Err()
		})
		stream := queue.nextStream().sendWelcome(1)
		grant := newGrant(t, 1, postRequest("/"))
		stream.sendGrant(grant)
		checkResult(t, stream.awaitResult(), grant, outcomeResponded, 200, "")
		if err := mustReceive(t, "the end of the handler", requestErrs); err != nil {
			t.Errorf("error of the handler's context = %v, want none", err)
		}
	})
}
