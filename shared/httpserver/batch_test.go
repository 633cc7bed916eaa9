package httpserver

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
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
