package http1

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// writeRecorder is a connection that records each write.
type writeRecorder struct {
	net.Conn
	writes []string
}

func (r *writeRecorder) Write(p []byte) (int, error) {
	r.writes = append(r.writes, string(p))
	return len(p), nil
}

func TestChunkIsWrittenTogetherWithItsFraming(t *testing.T) {
	t.Parallel()
	conn := &writeRecorder{}
	w := NewResponseWriter(conn, new(atomic.Bool))
	chunk := strings.Repeat("x", 0x2000)
	_, _ = w.Write([]byte(chunk))
	if err := w.FlushError(); err != nil {
		t.Fatal(err)
	}
	_, _ = w.Write([]byte(chunk))
	w.End()
	framed := "2000\r\n" + chunk + "\r\n"
	if len(conn.writes) != 2 || !strings.HasSuffix(conn.writes[0], "\r\n\r\n"+framed) ||
		conn.writes[1] != framed+"0\r\n\r\n" {
		t.Errorf("%d writes: %.200q", len(conn.writes), conn.writes)
	}
}
