package httpserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// newBatchingPair returns an HTTP/2 connection of a server and its peer.
func newBatchingPair(t *testing.T) (*batchingConn, net.Conn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	peer, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	socket, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = peer.Close(), socket.Close() })
	_ = peer.SetDeadline(time.Now().Add(time.Minute))
	b := newBatchingConn(&conn{TCPConn: socket})
	b.isHTTP2.Store(true)
	return b, peer
}

func TestBatchIsSentWithoutFurtherWrites(t *testing.T) {
	t.Parallel()
	b, peer := newBatchingPair(t)
	for _, message := range []string{"first", "second"} {
		if _, err := io.WriteString(b, message); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(message))
		if _, err := io.ReadFull(peer, got); err != nil || string(got) != message {
			t.Fatalf("got %q, %v; want %q", got, err, message)
		}
	}
}

func TestBatchingKeepsOrderAndSendsLastBatchOnClose(t *testing.T) {
	t.Parallel()
	b, peer := newBatchingPair(t)
	source := rand.NewChaCha8([32]byte{1})
	random, sent := rand.New(source), make([]byte, 1<<20)
	_, _ = source.Read(sent)
	received := make(chan []byte, 1)
	go func() {
		got, _ := io.ReadAll(peer)
		received <- got
	}()
	for rest := sent; len(rest) > 0; {
		size := min(len(rest), 1+random.IntN(1<<random.IntN(16)))
		if n, err := b.Write(rest[:size]); n != size || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, size, err)
		}
		rest = rest[size:]
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if got := <-received; !bytes.Equal(got, sent) {
		t.Errorf("the %d bytes received differ from the %d sent", len(got), len(sent))
	}
}

// net/http sets a deadline around each write. It must end the connection even if a batch is what blocks.
func TestBatchedWritesTimeOutWhenPeerStopsReading(t *testing.T) {
	t.Parallel()
	b, _ := newBatchingPair(t)
	_ = b.SetWriteBuffer(4 << 10)
	for frame, writtenBytes := make([]byte, 1<<10), 0; writtenBytes < 256<<20; writtenBytes += len(frame) {
		_ = b.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_, err := b.Write(frame)
		_ = b.SetWriteDeadline(time.Time{})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Error("no write timed out")
}

func TestBatchSurvivesEndOfConnection(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*batchingConn){
		"eviction": func(b *batchingConn) { _ = b.conn.Close() },
		"deadline after the closing alert": func(b *batchingConn) {
			_ = b.SetWriteDeadline(time.Now())
			b.flush()
			_ = b.Close()
		},
	} {
		b, peer := newBatchingPair(t)
		// This is the state after a Write whose goroutine has not run yet.
		b.batch = append(make([]byte, 0, maxBatchBytes), "response"...)
		end(b)
		got, err := io.ReadAll(peer)
		if err != nil {
			t.Errorf("%s: reading at the peer: %v", name, err)
		}
		if want := "response"; string(got) != want {
			t.Errorf("%s: the peer read %q, want %q", name, got, want)
		}
	}
}

func TestHTTP1OutputIsHeldBackOnlyWhileMoreIsExpected(t *testing.T) {
	t.Parallel()
	b, peer := newBatchingPair(t)
	b.isHTTP2.Store(false)
	b.expect(len("onetwo"))
	for _, c := range []struct{ record, wantHeld string }{{"one", "one"}, {"two", ""}, {"three", ""}} {
		if _, err := io.WriteString(b, c.record); err != nil {
			t.Fatal(err)
		}
		if string(b.batch) != c.wantHeld || c.wantHeld == "" && b.batch != nil {
			t.Errorf("after %q, the batch is %q with room for %d bytes, want %q", c.record, b.batch, cap(b.batch), c.wantHeld)
		}
	}
	const want = "onetwothree"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(peer, got); err != nil || string(got) != want {
		t.Errorf("the peer read %q, %v; want %q", got, err, want)
	}
}

// writeCounter counts the writes that carry a single record. A batch with its last record does not pass through it.
type writeCounter struct {
	net.Conn
	writes *atomic.Int32
}

func (c writeCounter) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// A new connection has small records, so each of these responses has several.
func TestFlushedRecordsArriveTogetherAndAtOnce(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3000, 16<<10 - 200, 16 << 10, 16<<10 + 1, 32 << 10, maxBatchBytes, 1 << 20} {
		for _, isChunked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d bytes, chunked %t", size, isChunked), func(t *testing.T) {
				want := make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{1}).Read(want)
				var writes atomic.Int32
				received := make(chan struct{})
				defer close(received)
				s := startTLSServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					c := requestConn(r)
					c.rawSocket = writeCounter{c.rawSocket, &writes}
					if !isChunked {
						w.Header().Set("Content-Length", strconv.Itoa(size))
					}
					_, _ = w.Write(want)
					_ = http.NewResponseController(w).Flush()
					<-received
				})})
				client := s.dial(t)
				client.sendGet("/")
				resp, err := http.ReadResponse(client.in, nil)
				if err != nil {
					t.Fatal(err)
				}
				got := make([]byte, size)
				if _, err := io.ReadFull(resp.Body, got); err != nil || !bytes.Equal(got, want) {
					t.Errorf("the body differs from what was flushed; error: %v", err)
				}
				if n := writes.Load(); n > 1 {
					t.Errorf("%d records were sent alone, want at most 1", n)
				}
			})
		}
	}
}
