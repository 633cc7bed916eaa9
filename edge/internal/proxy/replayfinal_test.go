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
		attempt, _ := body.startAttempt()
		body.stopKeeping()
		got, err := io.ReadAll(attempt)
		if err != nil {
			t.Errorf("reading the attempt's body after stopKeeping: %v", err)
		}
		if want := "hello"; string(got) != want {
			t.Errorf("the attempt's body after stopKeeping = %q, want %q", got, want)
		}
	})
}
