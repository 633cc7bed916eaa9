package proxy

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// The reply to an NTLM challenge is valid only on the connection that has issued the challenge, and nothing in it tells
// a proxy which one that was. The concurrent streams of an HTTP/2 caller therefore take turns with their handshakes.
// Over HTTP/2, curl 7.88 with --ntlm --parallel abandons all but the first, even without a proxy. It needs --http1.1.

// handshakeTimeout is how long an unfinished NTLM handshake delays the next one of the same caller. It starts when the
// handshake has a replica, so a cold start does not count.
const handshakeTimeout = 5 * time.Second

// handshake is the turn of one NTLM handshake.
type handshake struct {
	challenged chan struct{} // closed when its first request has ended, and so has released the replica connection
	ended      chan struct{}
	end        func()
	timer      *time.Timer // nil until the handshake has a replica; guarded by boundConns.mu
	wasRefused bool        // the edge found no replica for it; valid once ended is closed
}

// ntlmStepOf returns the step of an HTTP/2 request. Over HTTP/1, handshakes cannot overlap.
func ntlmStepOf(r *http.Request) header.NTLMStep {
	if r.ProtoMajor != 2 {
		return header.NoNTLM
	}
	return header.NTLMStepOf(r.Header)
}

// AwaitHandshakeTurn blocks while r would disturb an NTLM handshake of another stream on its connection. Call it before
// leasing a replica, which that handshake may need, and call done when r has been served.
func AwaitHandshakeTurn(r *http.Request, fn *replica.Function, viaProxy bool) (done func()) {
	step := ntlmStepOf(r)
	if step == header.NoNTLM {
		return func() {}
	}
	conns := ensureBoundConns(r)
	if conns == nil {
		return func() {}
	}
	key := loginKeyOf(r, fn, viaProxy)
	key.isChallenged = true
	if step == header.NTLMNegotiate {
		return conns.beginHandshake(r.Context(), key)
	}
	conns.mu.Lock()
	current := conns.handshakes[key]
	conns.mu.Unlock()
	if current != nil { // the caller can see the challenge before the request that got it has ended
		select {
		case <-current.challenged:
		case <-current.ended:
		}
	}
	return func() {}
}

// beginHandshake waits for the turn of a new handshake. That turn lasts until its reply takes the challenged
// connection, or until done if there is no challenge.
func (b *boundConns) beginHandshake(ctx context.Context, key loginKey) (done func()) {
	b.mu.Lock()
	for b.handshakes[key] != nil {
		current := b.handshakes[key]
		b.mu.Unlock()
		select {
		case <-current.ended:
			if current.wasRefused { // in turn, each would wait for a replica as long again
				return func() {}
			}
		case <-ctx.Done():
			return func() {}
		}
		b.mu.Lock()
	}
	defer b.mu.Unlock()
	if i := b.indexLocked(key); i >= 0 { // of an abandoned handshake
		_ = b.removeLocked(i).Close()
	}
	h := &handshake{challenged: make(chan struct{}), ended: make(chan struct{})}
	h.end = sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.handshakes, key)
		h.wasRefused = h.timer == nil && ctx.Err() == nil
		close(h.ended)
	})
	b.handshakes[key] = h
	return func() {
		if b.replicaOf(key) == "" {
			h.end()
		} else {
			time.AfterFunc(handshakeTimeout, h.end) // in case another request has left that connection
		}
		close(h.challenged)
	}
}

// startHandshakeTimer starts the timeout of the login's current handshake.
func (b *boundConns) startHandshakeTimer(key loginKey) {
	key.isChallenged = true
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.handshakes[key]; h != nil && h.timer == nil {
		h.timer = time.AfterFunc(handshakeTimeout, h.end)
	}
}

// endHandshake lets the next handshake begin.
func (b *boundConns) endHandshake(key loginKey) {
	b.mu.Lock()
	current := b.handshakes[key]
	b.mu.Unlock()
	if current != nil {
		current.end()
	}
}
