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

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// Each direction of an upgraded connection holds its buffer even while idle, so the buffer starts small and
// grows once a read has filled it.
const (
	minTunnelBuffer = 256
	maxTunnelBuffer = 4 << 10
)

// upgradeProtocols returns the protocols the request's connection may be switched to, in the caller's
// order; empty: none. Neither HTTP/1.0 nor HTTP/2 has upgrades.
func upgradeProtocols(r *http.Request) string {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 || !header.ContainsToken(r.Header["Connection"], "Upgrade") {
		return ""
	}
	return strings.Join(r.Header["Upgrade"], ", ") // already filtered by header.FilterUpgrades
}

// runTunnel copies bytes in both directions after the function has switched protocols, until either side
// closes or ctx is canceled.
func runTunnel(
	ctx context.Context, w http.ResponseWriter, resp *http.Response, conn upstream.Exchange, stream *idleStream,
) {
	var handshake bytes.Buffer
	handshake.WriteString("HTTP/1.1 101 Switching Protocols\r\n")
	out := w.Header()
	for name, values := range resp.Header {
		out[name] = values
	}
	if err := out.Write(&handshake); err != nil { // writing to a buffer cannot fail
		panic(http.ErrAbortHandler)
	}
	handshake.WriteString("\r\n")
	caller, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler) // the caller is gone
	}
	defer caller.Close()
	function, early := conn.Detach()
	handshake.Write(early)
	sent, _ := buffered.Reader.Peek(buffered.Reader.Buffered()) // peeking at buffered bytes cannot fail
	closeBoth := sync.OnceFunc(func() {
		_ = caller.Close()
		_ = function.Close()
	})
	defer context.AfterFunc(ctx, closeBoth)()
	functionDone := make(chan struct{}) // closed when the function has finished sending
	var upload sync.WaitGroup
	upload.Go(func() {
		defer closeBoth()
		copyStream(function, caller, sent, stream)
		// A caller may have finished sending and still listen, as `docker exec -i` does when its
		// input ends.
		if closeWrite(function) == nil {
			waitForDisconnect(caller, functionDone)
		}
	})
	copyStream(caller, function, handshake.Bytes(), stream)
	close(functionDone)
	closeBoth()
	upload.Wait()
}

// disconnectPollInterval is the time between checks of a caller that has finished sending.
const disconnectPollInterval = 5 * time.Second

// waitForDisconnect waits until a caller that has half-closed its connection is gone, or stop is closed.
// Nothing can be read from such a caller, but the kernel sends keep-alive probes and records their failure.
func waitForDisconnect(caller net.Conn, stop <-chan struct{}) {
	ticker := time.NewTicker(disconnectPollInterval)
	defer ticker.Stop()
	for !serve.IsBroken(caller) {
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
	}
}

// copyStream writes first, and then copies until either end is closed.
func copyStream(to, from net.Conn, first []byte, stream *idleStream) {
	if len(first) > 0 {
		if _, err := to.Write(first); err != nil {
			return
		}
	}
	buf := make([]byte, minTunnelBuffer)
	for {
		n, err := activityReader{from, stream}.Read(buf)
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
	return half.CloseWrite()
}
