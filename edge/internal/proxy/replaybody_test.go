package proxy

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

// A server may send its header before the transport has begun to read the request.
func TestReplayBodyIsReadableAfterEarlyResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // fails if a read blocks
		body := newReplayBody(strings.NewReader("message"), func() {})
		attempt, _ := body.nextAttempt()
		body.stopKeeping()
		if got, err := io.ReadAll(attempt); err != nil || string(got) != "message" {
			t.Errorf("%q, %v", got, err)
		}
	})
}
