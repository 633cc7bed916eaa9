package upstream

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// Types and flags of HTTP/2 frames.
const (
	frameHeaders, frameSettings, framePing = 1, 4, 6
	endStream, endHeaders, acknowledged    = 1, 4, 1
)

// gRPC servers end a connection that asks more often than each five minutes whether they live, with all calls on it.
func TestASilentFunctionIsNotAskedWhetherItLives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		edge, function := net.Pipe()
		transport := newHTTP2Transport(Options{IdleTimeout: time.Minute})
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return edge, nil }
		pings := make(chan int, 1)
		go func() { pings <- computes(function, 20*time.Minute) }()
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://function/", nil)
		answer, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
		transport.CloseIdleConnections()
		_ = edge.Close()
		if n := <-pings; n != 0 || answer.StatusCode != http.StatusOK {
			t.Errorf("%d after %d pings", answer.StatusCode, n)
		}
	})
}

// computes is a function that answers its one call after a time, and counts the pings until the connection ends.
func computes(c net.Conn, takes time.Duration) (pings int) {
	out := make(chan []byte, 64) // a pipe has no room, and both sides begin by writing
	defer close(out)
	go func() {
		for frame := range out {
			_, _ = c.Write(frame) // a connection that has ended is seen below
		}
	}()
	frame := func(kind, flags byte, stream uint32, payload ...byte) {
		head := []byte{0, 0, byte(len(payload)), kind, flags}
		out <- append(binary.BigEndian.AppendUint32(head, stream), payload...)
	}
	answer := time.AfterFunc(time.Hour, func() { frame(frameHeaders, endStream|endHeaders, 1, 0x88) }) // :status 200
	defer answer.Stop()
	_, _ = io.CopyN(io.Discard, c, int64(len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")))
	frame(frameSettings, 0, 0)
	for head := make([]byte, 9); ; {
		if _, err := io.ReadFull(c, head); err != nil {
			return pings
		}
		payload := make([]byte, int(head[0])<<16|int(head[1])<<8|int(head[2]))
		_, _ = io.ReadFull(c, payload)
		switch kind := head[3]; {
		case kind == frameSettings && head[4]&acknowledged == 0:
			frame(frameSettings, acknowledged, 0)
		case kind == frameHeaders:
			answer.Reset(takes)
		case kind == framePing:
			pings++
			frame(framePing, acknowledged, 0, payload...)
		}
	}
}
