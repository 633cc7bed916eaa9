package async

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Webhook receivers for Node.js often acknowledge first, and read the body afterwards.
func TestBodyIsSentAfterEarlySuccess(t *testing.T) {
	for name, c := range map[string]struct {
		status        int
		isUnreadable  bool
		wantOutcome   wire.TryOutcome
		wantWholeBody bool
	}{
		"success":         {status: 200, wantOutcome: outcomeResponded, wantWholeBody: true},
		"refusal":         {status: 413, wantOutcome: outcomeResponded},
		"unreadable body": {status: 200, isUnreadable: true, wantOutcome: outcomeNoResponse},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				sent := patternBytes(2 * wire.PartSize)
				queue := newFakeQueue(t)
				queue.readPayload = func(_ *wire.ReadPayloadRequest, send func([]byte) error) error {
					select { // virtual time passes only after the edge has handled the response
					case <-time.After(2500 * time.Millisecond): // a slow queue must not look like a function that has stopped reading
					case <-t.Context().Done():
					}
					if c.isUnreadable {
						return connect.NewError(connect.CodeNotFound, errFake)
					}
					return errors.Join(send(sent[:wire.PartSize]), send(sent[wire.PartSize:]))
				}
				readErrs := make(chan error, 1)
				startEdge(t, queue).startReplica(func(w http.ResponseWriter, r *http.Request) {
					conn, buffered, err := http.NewResponseController(w).Hijack()
					if err == nil {
						defer conn.Close()
						_, _ = io.WriteString(conn, "HTTP/1.1 "+strconv.Itoa(c.status)+" X\r\nContent-Length: 0\r\n\r\n")
						_, err = io.CopyN(io.Discard, buffered, r.ContentLength)
					}
					readErrs <- err
				})
				stream := queue.nextStream().sendWelcome(1)
				stream.sendGrant(grantWithStoredBody(t, 1, sent))
				if got := stream.awaitResult().GetOutcome(); got != c.wantOutcome {
					t.Errorf("outcome = %v, want %v", got, c.wantOutcome)
				}
				if err := mustReceive(t, "the end of the request", readErrs); (err == nil) != c.wantWholeBody {
					t.Errorf("the function read the body with error %v, want the whole body: %t", err, c.wantWholeBody)
				}
			})
		})
	}
}
