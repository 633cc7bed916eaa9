package proxy

import (
	"bufio"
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
	"github.com/slimfaas/slimfaas/shared/socket"
)

// Each direction of an upgraded connection holds its buffer even while idle, so the buffer starts small and
// grows once a read has filled it.
const (
	minTunnelBufferBytes = 256
	maxTunnelBufferBytes = 4 << 10
)

// A direction that fills even that buffer borrows a large one until the burst ends. maxBulkBuffers bounds the memory
// that stalled tunnels can hold in this way; further tunnels keep using their own buffers.
const (
	bulkBufferBytes = 64 << 10
	maxBulkBuffers  = 256
)

var (
	bulkBuffers     = sync.Pool{New: func() any { return new([bulkBufferBytes]byte) }}
	bulkBufferSlots = make(chan struct{}, maxBulkBuffers)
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
	ctx context.Context, w http.ResponseWriter, resp *http.Response, conn upstream.Exchange,
	idleMonitor *streamIdleMonitor,
) {
	var handshake bytes.Buffer
	handshake.WriteString("HTTP/1.1 101 Switching Protocols\r\n")
	outHeader := w.Header()
	for name, values := range resp.Header {
		outHeader[name] = values
	}
	if err := outHeader.Write(&handshake); err != nil { // writing to a buffer cannot fail
		panic(http.ErrAbortHandler)
	}
	handshake.WriteString("\r\n")
	callerConn, callerBuffer, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler) // the caller is gone
	}
	defer callerConn.Close()
	functionConn, earlyFunctionBytes := conn.Detach()
	functionConn = socket.WithRawSyscalls(functionConn)
	handshake.Write(earlyFunctionBytes)
	earlyCallerBytes := releaseBuffers(callerBuffer, callerConn)
	closeBoth := sync.OnceFunc(func() {
		_ = callerConn.Close()
		_ = functionConn.Close()
	})
	defer context.AfterFunc(ctx, closeBoth)()
	functionDone := make(chan struct{}) // closed when the function has finished sending
	var upload sync.WaitGroup
	upload.Go(func() {
		defer closeBoth()
		copyStream(functionConn, callerConn, earlyCallerBytes, idleMonitor)
		// A caller may have finished sending and still listen, as `docker exec -i` does when its
		// input ends.
		if closeWrite(functionConn) == nil {
			waitForDisconnect(callerConn, functionDone)
		}
	})
	copyStream(callerConn, functionConn, handshake.Bytes(), idleMonitor)
	close(functionDone)
	closeBoth()
	upload.Wait()
}

// disconnectPollInterval is the time between checks of a caller that has finished sending.
const disconnectPollInterval = 5 * time.Second

// waitForDisconnect waits until a caller that has half-closed its connection is gone, or stop is closed.
// Nothing can be read from such a caller, but the kernel sends keep-alive probes and records their failure.
func waitForDisconnect(callerConn net.Conn, stop <-chan struct{}) {
	ticker := time.NewTicker(disconnectPollInterval)
	defer ticker.Stop()
	for !serve.IsBroken(callerConn) {
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
	}
}

// copyStream writes initialBytes to dst, and then copies from src until either end is closed.
func copyStream(dst, src net.Conn, initialBytes []byte, idleMonitor *streamIdleMonitor) {
	if len(initialBytes) > 0 {
		if _, err := dst.Write(initialBytes); err != nil {
			return
		}
	}
	buf := make([]byte, minTunnelBufferBytes)
	for {
		n, ok := copyOnce(dst, src, buf, idleMonitor)
		switch {
		case !ok:
			return
		case n == minTunnelBufferBytes && len(buf) < maxTunnelBufferBytes:
			buf = make([]byte, maxTunnelBufferBytes)
		case n == maxTunnelBufferBytes && !copyBurst(dst, src, idleMonitor):
			return
		}
	}
}

// copyBurst copies through a large buffer, if one is available, until a read leaves part of it unused. It returns
// false if either end is closed.
func copyBurst(dst, src net.Conn, idleMonitor *streamIdleMonitor) (ok bool) {
	select {
	case bulkBufferSlots <- struct{}{}:
		defer func() { <-bulkBufferSlots }()
	default:
		return true
	}
	buf := bulkBuffers.Get().(*[bulkBufferBytes]byte)
	defer bulkBuffers.Put(buf)
	for {
		if n, ok := copyOnce(dst, src, buf[:], idleMonitor); !ok || n < len(buf) {
			return ok
		}
	}
}

// copyOnce reads once into buf, and writes what it got. ok is false if either end is closed.
func copyOnce(dst, src net.Conn, buf []byte, idleMonitor *streamIdleMonitor) (n int, ok bool) {
	n, err := activityReader{src, idleMonitor}.Read(buf)
	if n > 0 {
		if _, err := dst.Write(buf[:n]); err != nil {
			return 0, false
		}
	}
	return n, err == nil
}

func closeWrite(c net.Conn) error {
	halfCloser, ok := c.(interface{ CloseWrite() error })
	if !ok {
		return errors.ErrUnsupported
	}
	return halfCloser.CloseWrite()
}

// releaseBuffers returns the bytes that the caller sent before the upgrade was confirmed, and shrinks the buffers
// of a hijacked connection. net/http refers to them until the handler returns, which would cost each tunnel 8 KiB.
func releaseBuffers(buffers *bufio.ReadWriter, conn net.Conn) (unread []byte) {
	unread, _ = buffers.Peek(buffers.Reader.Buffered()) // peeking at buffered bytes cannot fail
	unread = append([]byte(nil), unread...)             // unlike bytes.Clone, keeps no reference if it is empty
	const minimalSize = 16
	*buffers.Reader = *bufio.NewReaderSize(conn, minimalSize)
	*buffers.Writer = *bufio.NewWriterSize(conn, minimalSize)
	return unread
}
