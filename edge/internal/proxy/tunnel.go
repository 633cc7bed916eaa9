package proxy

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// Each direction of an upgraded connection holds its buffer even while idle, so the buffer starts small and
// grows once a read has filled it.
const (
	minTunnelBuffer = 256
	maxTunnelBuffer = 4 << 10
)

// upgradeOf returns the protocols the request's connection may be switched to, in the caller's
// order; empty: none. Neither HTTP/1.0 nor HTTP/2 has upgrades.
func upgradeOf(r *http.Request) string {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 || !header.Listed(r.Header["Connection"], "Upgrade") {
		return ""
	}
	return strings.Join(r.Header["Upgrade"], ", ") // already filtered: see head.Upgrades
}

// tunnel passes bytes both ways once the function has switched protocols, until either side ends or ctx does.
func tunnel(ctx context.Context, w http.ResponseWriter, resp *http.Response, conn upstream.Exchange, moving *rest) {
	var answer bytes.Buffer
	answer.WriteString("HTTP/1.1 101 Switching Protocols\r\n")
	out := w.Header()
	for name, values := range resp.Header {
		out[name] = values
	}
	if err := out.Write(&answer); err != nil { // writing to a buffer cannot fail
		panic(http.ErrAbortHandler)
	}
	answer.WriteString("\r\n")
	caller, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler) // the caller is gone
	}
	defer caller.Close()
	function, early := conn.Detach()
	answer.Write(early)
	sent, _ := buffered.Reader.Peek(buffered.Reader.Buffered()) // peeking at buffered bytes cannot fail
	end := sync.OnceFunc(func() {
		_ = caller.Close()
		_ = function.Close()
	})
	defer context.AfterFunc(ctx, end)()
	functionDone := make(chan struct{}) // closed when the function has finished sending
	var up sync.WaitGroup
	up.Go(func() {
		defer end()
		pass(function, caller, sent, moving)
		// A caller may have finished sending and still listen, as `docker exec -i` does when its
		// input ends.
		if closeWrite(function) == nil {
			awaitGone(caller, functionDone)
		}
	})
	pass(caller, function, answer.Bytes(), moving)
	close(functionDone)
	end()
	up.Wait()
}

// goneEvery is the time between checks of a caller that has finished sending.
const goneEvery = 5 * time.Second

// awaitGone waits until a caller that has half-closed the connection is gone, or over is closed.
// Nothing can be read from such a caller, but the kernel sends keep-alive probes and records their
// failure.
func awaitGone(caller net.Conn, over <-chan struct{}) {
	look := time.NewTicker(goneEvery)
	defer look.Stop()
	for !serve.Gone(caller) {
		select {
		case <-over:
			return
		case <-look.C:
		}
	}
}

// pass writes first, and then copies until either end is closed.
func pass(to, from net.Conn, first []byte, moving *rest) {
	if len(first) > 0 {
		if _, err := to.Write(first); err != nil {
			return
		}
	}
	buf := make([]byte, minTunnelBuffer)
	for {
		n, err := movingReader{from, moving}.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
		if n == minTunnelBuffer && len(buf) < maxTunnelBuffer {
			buf = make([]byte, maxTunnelBuffer)
		}
	}
}

func closeWrite(c net.Conn) error {
	half, ok := c.(interface{ CloseWrite() error })
	if !ok {
		return errors.ErrUnsupported
	}
	return half.CloseWrite() //nolint:wrapcheck // only whether it failed counts
}
