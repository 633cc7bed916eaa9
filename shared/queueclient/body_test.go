package queueclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadPayload calls onReadPayload if the node is the leader.
func (n *fakeNode) ReadPayload(
	ctx context.Context, r *connect.Request[wire.ReadPayloadRequest], s *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	if !n.isLeader() {
		return n.notLeaderError()
	}
	return n.onReadPayload(ctx, r.Msg, func(data []byte) error { return s.Send(&wire.ReadPayloadResponse{Data: data}) })
}

func readAll(b *Body) ([]byte, error) {
	defer b.Close()
	var got []byte
	for {
		chunk, err := b.Next()
		if errors.Is(err, io.EOF) {
			return got, nil
		}
		if err != nil {
			return got, err
		}
		got = append(got, chunk...)
	}
}

func TestBodyResumesAtNextLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		content := bytes.Repeat([]byte("0123456789"), 100)
		for i, n := range c.nodes {
			n.onReadPayload = func(_ context.Context, r *wire.ReadPayloadRequest, send func([]byte) error) error {
				// 7 is the fence that is passed to ReadBody below.
				if string(r.GetId()) != "id" || r.GetFence() != 7 {
					t.Errorf("asked for %q, fence %d", r.GetId(), r.GetFence())
				}
				if i == 2 {
					return send(content[r.GetOffset():])
				}
				err := send(content[r.GetOffset():][:100])
				c.setLeader(c.nodes[i+1])
				if i == 0 {
					return errors.Join(err, connect.NewError(connect.CodeUnavailable, errors.New("dying")))
				}
				return err // ends the stream early without an error
			}
		}
		got, err := readAll(c.newClient(t).ReadBody(timeoutCtx(t, 10*time.Second), []byte("id"), 7, uint64(len(content))))
		if err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}

func TestBodyDoesNotRetryPermanentErrors(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client := c.newClient(t)
		var requests atomic.Int32
		for name, respond := range map[string]func(func([]byte) error) error{
			"attempt no longer current": func(func([]byte) error) error {
				return connect.NewError(connect.CodeNotFound, errors.New("moved on"))
			},
			"oversized chunk": func(send func([]byte) error) error { return send(make([]byte, 11)) },
			"empty chunk":     func(send func([]byte) error) error { return send(nil) },
		} {
			requests.Store(0)
			c.nodes[0].onReadPayload = func(_ context.Context, _ *wire.ReadPayloadRequest, send func([]byte) error) error {
				requests.Add(1)
				return respond(send)
			}
			// 7 is an arbitrary fencing token (it identifies the delivery attempt), and 10 is the body's size in
			// bytes.
			if got, err := readAll(client.ReadBody(timeoutCtx(t, 5*time.Second), []byte("id"), 7, 10)); err == nil ||
				len(got) != 0 || requests.Load() != 1 {
				t.Errorf("%s: %d bytes, %v, asked %d times", name, len(got), err, requests.Load())
			}
		}
	})
}

func TestBodyStopsRetryingAfterFiveSeconds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.setLeader(nil)
		startedAt := time.Now()
		_, err := readAll(c.newClient(t).ReadBody(timeoutCtx(t, testkit.Deadline), []byte("id"), 7, 10))
		// The delays are 50, 100 and 200 ms, and then 250 ms each.
		if elapsed := time.Since(startedAt); !errors.Is(err, ErrNoLeader) || elapsed != 5100*time.Millisecond {
			t.Errorf("got %v after %v, want ErrNoLeader after 5.1s", err, elapsed)
		}
	})
}

func TestCloseInterruptsNext(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		started := make(chan struct{})
		c.nodes[0].onReadPayload = func(ctx context.Context, _ *wire.ReadPayloadRequest, send func([]byte) error) error {
			err := send([]byte("x"))
			close(started)
			<-ctx.Done()
			return err
		}
		// The body has 10 bytes, of which only one arrives. The fencing token, 7, is arbitrary.
		b := c.newClient(t).ReadBody(timeoutCtx(t, 10*time.Second), []byte("id"), 7, 10)
		done := make(chan error, 1)
		go func() {
			_, err := readAll(b)
			done <- err
		}()
		<-started
		b.Close()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("reading the body after Close = %v, want context.Canceled", err)
		}
	})
}

// Connect reports a truncated message as "internal" or "invalid", although no node sent that code.
func TestBodyResumesAfterTruncatedMessage(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		content := []byte("0123456789")
		c.nodes[0].onReadPayload = func(_ context.Context, r *wire.ReadPayloadRequest, send func([]byte) error) error {
			return send(content[r.GetOffset():])
		}
		for _, truncatedResponse := range []string{"\x00\x00", "\x00\x00\x00\x00\x40part"} {
			address := serveHTTP2(t, nil, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/connect+proto")
				_, _ = io.WriteString(w, truncatedResponse)
			})
			client := c.newClient(t)
			truncatingClient := connect.NewClient[wire.ReadPayloadRequest, wire.ReadPayloadResponse](client.bodyHTTP,
				"http://"+address+"/a/b")
			requests := 0
			openAt := func(ctx context.Context, n *node, offset uint64) (*chunkStream, error) {
				request := connect.NewRequest(&wire.ReadPayloadRequest{Offset: offset})
				requests++
				if requests == 1 {
					return truncatingClient.CallServerStream(ctx, request)
				}
				return n.payloads.ReadPayload(ctx, request)
			}
			got, err := readAll(client.newBody(timeoutCtx(t, 10*time.Second), uint64(len(content)), openAt))
			if err != nil || !bytes.Equal(got, content) {
				t.Errorf("after %q: %q, %v", truncatedResponse, got, err)
			}
		}
	})
}
