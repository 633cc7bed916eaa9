package harness

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A Hold makes the recorder keep calls in progress until the test releases them. Unlike a call of a fixed length, a
// held call cannot end before the test has acted.
type Hold struct {
	t    testing.TB
	path string // the calls continue once this file exists
}

// NewHold returns a Hold that lasts until Release is called or the test ends.
func NewHold(t testing.TB) Hold {
	t.Helper()
	return Hold{t: t, path: filepath.Join(t.TempDir(), "released")}
}

// Query returns the query parameter, starting with "&", that makes the recorder hold a call.
func (h Hold) Query() string { return "&until=" + url.QueryEscape(h.path) }

// StartEnv returns the Function.Env that holds the recorder's start: it does not listen until h is released.
func (h Hold) StartEnv() map[string]string { return map[string]string{"START_UNTIL": h.path} }

// WaitForCalls waits until at least count requests with h's query have reached the function, and returns them all.
func (h Hold) WaitForCalls(records Records, function string, count int) (calls []Record) {
	h.t.Helper()
	err := cluster.Poll(h.t.Context(), testkit.Deadline, func() error {
		calls = slices.DeleteFunc(records.Requests(h.t, function), func(r Record) bool {
			return !strings.Contains(r.URI, h.Query()[1:])
		})
		if len(calls) < count {
			return fmt.Errorf("%d have arrived", len(calls))
		}
		return nil
	})
	if err != nil {
		h.t.Fatalf("waiting for %d held calls of %s: %v", count, function, err)
	}
	return calls
}

// Release lets the held calls, and all later ones, continue. It may be called repeatedly, and from any goroutine.
func (h Hold) Release() {
	h.t.Helper()
	if err := os.WriteFile(h.path, nil, 0o600); err != nil {
		h.t.Errorf("releasing the held calls: %v", err)
	}
}
