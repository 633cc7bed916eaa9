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
		attempt, _ := body.startAttempt()
		body.stopKeeping()
		got, err := io.ReadAll(attempt)
		if err != nil {
			t.Errorf("reading the attempt's body after stopKeeping: %v", err)
		}
		if want := "message"; string(got) != want {
			t.Errorf("the attempt's body after stopKeeping = %q, want %q", got, want)
		}
	})
}
