package health

import (
	"strings"
	"testing"
	"time"
)

func TestUnwatchedCallsAreOneProblem(t *testing.T) {
	t.Parallel()
	found := Summarize(Find(Input{Unwatched: []string{"api.x", "db.x"}}, time.Now()))
	if len(found) != 1 || found[0].Kind != Unwatched || !strings.Contains(found[0].Text, "api.x and db.x") ||
		!strings.Contains(found[0].Remedy, "slimfaas calls api.x") {
		t.Errorf("got %+v", found)
	}
}
