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

// handshakeTimeout is how long an unfinished NTLM handshake delays the next one of the same caller.
const handshakeTimeout = 5 * time.Second

// handshake is the turn of one NTLM handshake.
type handshake struct {
	challenged chan struct{} // closed when its first request has ended, and so has released the replica connection
	ended      chan struct{}
	end        func()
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
func AwaitHandshakeTurn(r *http.Request, fn *replica.Function, viaTrustedProxy bool) (done func()) {
	step := ntlmStepOf(r)
	if step == header.NoNTLM {
		return func() {}
	}
	conns := ensureBoundConns(r)
	if conns == nil {
		return func() {}
	}
	key := loginKeyOf(r, fn, viaTrustedProxy)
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
		ended := b.handshakes[key].ended
		b.mu.Unlock()
		select {
		case <-ended:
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
		close(h.ended)
	})
	time.AfterFunc(handshakeTimeout, h.end)
	b.handshakes[key] = h
	return func() {
		if b.replicaOf(key) == "" {
			h.end()
		}
		close(h.challenged)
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
