package proxy

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// NTLM and Negotiate log in a connection, so whoever uses it next acts as that user. The pool therefore never takes
// back a connection that has carried such credentials. This file binds it to the caller's connection instead, so that
// the handshake and the caller's later requests work as they do without the edge.

const (
	// maxBoundConns limits the idle replica connections that are bound to one connection of a caller. The one that
	// was used least recently is closed first, and its caller must log in again.
	maxBoundConns = 16
)

// loginKey identifies a login among those on one connection of a caller.
type loginKey struct {
	function string
	client   string // X-Forwarded-For of a proxy, whose connection serves many clients; otherwise empty
	// isChallenged reserves a connection for the reply to its challenge, so that other HTTP/2 streams do not take it.
	isChallenged bool
}

// boundConn is an idle replica connection that is reserved for one login.
type boundConn struct {
	key            loginKey
	conn           *upstream.Conn
	incarnationKey string // of the replica
	address        string
}

// boundConns holds the replica connections of one caller's connection. It is that connection's httpserver.ConnResource.
type boundConns struct {
	mu         sync.Mutex // guards all below, which the streams of an HTTP/2 connection share
	conns      []boundConn
	handshakes map[loginKey]*handshake
	isClosed   bool
}

// put adds a connection, and closes the one that it replaces.
func (b *boundConns) put(bound boundConn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isClosed {
		_ = bound.conn.Close()
		return
	}
	replaced := b.indexLocked(bound.key)
	if replaced < 0 && len(b.conns) == maxBoundConns {
		replaced = 0
	}
	if replaced >= 0 {
		_ = b.removeLocked(replaced).Close()
	}
	b.conns = append(b.conns, bound)
}

// take removes and returns the login's connection if it leads to the leased replica. Otherwise it returns nil.
func (b *boundConns) take(key loginKey, lease *replica.Lease) *upstream.Conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := b.indexLocked(key)
	if i < 0 || b.conns[i].incarnationKey != lease.IncarnationKey() || b.conns[i].address != lease.Address {
		return nil
	}
	return b.removeLocked(i)
}

func (b *boundConns) removeLocked(i int) *upstream.Conn {
	conn := b.conns[i].conn
	b.conns = slices.Delete(b.conns, i, i+1)
	return conn
}

// replicaOf returns the incarnation key of the replica to which the login's connection leads, or "".
func (b *boundConns) replicaOf(key loginKey) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := b.indexLocked(key); i >= 0 {
		return b.conns[i].incarnationKey
	}
	return ""
}

func (b *boundConns) indexLocked(key loginKey) int {
	return slices.IndexFunc(b.conns, func(bound boundConn) bool { return bound.key == key })
}

// Close closes the idle connections, and the others when they are put back.
func (b *boundConns) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, bound := range b.conns {
		_ = bound.conn.Close()
	}
	b.conns = nil
	b.isClosed = true
	return nil
}

// ensureBoundConns returns the boundConns of the connection of r, or nil if that has ended.
func ensureBoundConns(r *http.Request) *boundConns {
	conns, _ := httpserver.ConnResource(r, func() io.Closer {
		return &boundConns{handshakes: map[loginKey]*handshake{}}
	}).(*boundConns)
	return conns
}

// loginKeyOf returns the key of the connection that r should use.
func loginKeyOf(r *http.Request, fn *replica.Function, viaProxy bool) loginKey {
	key := loginKey{function: fn.Name(), isChallenged: ntlmStepOf(r) == header.NTLMAuthenticate}
	if viaProxy {
		key.client = strings.Join(r.Header["X-Forwarded-For"], ",")
	}
	return key
}

// boundConnsFor returns the connections that r may use, or nil. The next request of a proxy may come from
// anybody, so it gets a bound connection only to continue a handshake.
func boundConnsFor(r *http.Request, viaProxy bool) *boundConns {
	conns, _ := httpserver.ConnResource(r, nil).(*boundConns)
	if conns != nil && viaProxy && !header.HasConnectionLogin(r.Header) {
		return nil
	}
	return conns
}

// BoundReplica returns the incarnation key of the replica of fn on which the connection of r has an NTLM or Negotiate
// login, or "" if there is none. The request should go to that replica.
func BoundReplica(r *http.Request, fn *replica.Function, viaProxy bool) string {
	if conns := boundConnsFor(r, viaProxy); conns != nil {
		return conns.replicaOf(loginKeyOf(r, fn, viaProxy))
	}
	return ""
}

// connectOrTakeBound returns the connection on which the caller has a login, or else any to the call's replica.
func (f *Forwarder) connectOrTakeBound(ctx context.Context, x *exchange) (upstream.Exchange, error) {
	if conn := x.takeBoundConn(); conn != nil {
		return conn, nil
	}
	return f.connect(ctx, x)
}

// takeBoundConn returns the caller's own connection to the call's replica, or nil if it has none that is still open.
func (x *exchange) takeBoundConn() *upstream.Conn {
	conns := boundConnsFor(x.inbound, x.ViaProxy)
	if conns == nil || x.lease.UsePort(x.Port) != nil {
		return nil
	}
	key := loginKeyOf(x.inbound, x.lease.Function, x.ViaProxy)
	conn := conns.take(key, x.lease)
	conns.endHandshake(key)
	if ntlmStepOf(x.inbound) == header.NTLMNegotiate {
		conns.startHandshakeTimer(key)
	}
	if conn == nil {
		return nil
	}
	if !conn.IsIdle() {
		_ = conn.Close()
		return nil
	}
	x.lease.MarkConnected(true) // true keeps the dial limit from being raised, as nothing was dialed
	return conn
}

// releaseConn ends an exchange whose response has been fully read. It binds a connection with a login to the caller's
// connection, behind a proxy only while the handshake lasts.
func (x *exchange) releaseConn(exchange upstream.Exchange, resp *http.Response) {
	conn, ok := exchange.(*upstream.Conn)
	mayBind := !x.ViaProxy || resp.StatusCode == http.StatusUnauthorized
	if ok && conn.HasLogin() && mayBind && conn.IsReusable(resp) {
		if conns := ensureBoundConns(x.inbound); conns != nil {
			key := loginKeyOf(x.inbound, x.lease.Function, x.ViaProxy)
			key.isChallenged = resp.StatusCode == http.StatusUnauthorized && ntlmStepOf(x.inbound) == header.NTLMNegotiate
			conns.put(boundConn{key: key, conn: conn, incarnationKey: x.lease.IncarnationKey(), address: x.lease.Address})
			return
		}
	}
	exchange.Release(resp)
}

// awaitUploadAfterChallenge lets the upload finish if the replica has sent a challenge before reading the body. Other
// early errors end the upload and close both connections, which would abort the handshake.
func (x *exchange) awaitUploadAfterChallenge(resp *http.Response) {
	if x.body == nil || resp.StatusCode != http.StatusUnauthorized || resp.Close ||
		!header.HasConnectionLogin(x.inbound.Header) {
		return
	}
	upstream.AwaitChallengedUpload(x.bodyReader.Load().closed, &x.bodyBytesRead)
}
