package proxy

import (
	"bufio"
	"bytes"
	"context"
	"maps"
	"net"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// upgradeProtocols returns the protocols the request's connection may be switched to, in the caller's
// order; empty: none. Neither HTTP/1.0 nor HTTP/2 has upgrades.
func upgradeProtocols(r *http.Request) string {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 || !header.ContainsToken(r.Header["Connection"], "Upgrade") {
		return ""
	}
	return strings.Join(r.Header["Upgrade"], ", ") // already filtered by header.FilterUpgrades
}

// runTunnel copies bytes in both directions after the function has switched protocols, until both sides have
// finished, either fails, ctx is canceled, or the replica is about to stop.
func (x *exchange) runTunnel(ctx context.Context, w http.ResponseWriter, resp *http.Response, conn upstream.Exchange) {
	kind, run := replica.Upgraded, tcprelay.RunTunnel
	if strings.EqualFold(resp.Header.Get("Upgrade"), "websocket") {
		kind = replica.WebSocket
		run = tcprelay.RunWebSocket
	}
	ctx, release := x.trackRelay(ctx, kind)
	defer release()
	var handshake bytes.Buffer
	handshake.WriteString("HTTP/1.1 101 Switching Protocols\r\n")
	outHeader := w.Header()
	maps.Copy(outHeader, resp.Header)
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
	defer functionConn.Close()
	handshake.Write(earlyFunctionBytes)
	earlyCallerBytes := releaseBuffers(callerBuffer, callerConn)
	run(ctx, callerConn, functionConn, handshake.Bytes(), earlyCallerBytes, x.recordActivity)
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
