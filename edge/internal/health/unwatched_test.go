package health

import (
	"strings"
	"testing"
	"time"
)

func TestFunctionsInUnwatchedNamespacesAreOneIssue(t *testing.T) {
	t.Parallel()
	issues := Summarize(Find(Input{UnwatchedFunctions: []string{"api.x", "db.x"}}, time.Now()))
	if len(issues) != 1 || issues[0].Kind != NamespaceNotWatched || !strings.Contains(issues[0].Text, "api.x and db.x") ||
		!strings.Contains(issues[0].Remedy, "slimfaas calls api.x") {
		t.Errorf("got %+v", issues)
	}
}
