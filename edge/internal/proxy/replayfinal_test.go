package proxy

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

// A replica may send its response header before the transport first reads the request body.
func TestReplayBodyCanBeReadFirstAfterResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body := newReplayBody(strings.NewReader("hello"), func() {})
		attempt, _ := body.nextAttempt()
		body.stopKeeping()
		if got, err := io.ReadAll(attempt); err != nil || string(got) != "hello" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
