package proxy

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestColdStartDoesNotEndHandshakeTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const coldStart = time.Minute
		conns := &boundConns{handshakes: map[loginKey]*handshake{}}
		key := loginKey{isChallenged: true}
		startedAt := time.Now()
		conns.beginHandshake(t.Context(), key)
		time.AfterFunc(coldStart, func() { conns.startHandshakeTimer(key) })
		conns.beginHandshake(t.Context(), key)
		if got := time.Since(startedAt); got != coldStart+handshakeTimeout {
			t.Errorf("the next handshake began after %v", got)
		}
	})
}

func TestHandshakesDoNotWaitInTurnForMissingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conns := &boundConns{handshakes: map[loginKey]*handshake{}}
		key := loginKey{isChallenged: true}
		refuse := conns.beginHandshake(t.Context(), key)
		begun := make(chan func(), 5)
		for range cap(begun) {
			go func() { begun <- conns.beginHandshake(t.Context(), key) }()
		}
		synctest.Wait()
		refuse()
		synctest.Wait()
		if len(begun) != cap(begun) {
			t.Errorf("%d of %d handshakes have begun", len(begun), cap(begun))
		}
	})
}
