package dockeragent

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// The engine closes a followed log when the container exits. The options must also hold after reopening it.
func TestLogOptionsReachEngine(t *testing.T) {
	t.Parallel()
	queries := make(chan url.Values, 2)
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/logs"):
			queries <- r.URL.Query()
		case strings.HasSuffix(r.URL.Path, "/json"):
			_ = json.NewEncoder(w).Encode(runningContainerFixture())
		}
	})
	options := logquery.Options{TailLines: 5, Follow: true, Timestamps: true, Since: time.Unix(8e9, 7)}
	isFirstRead := func(*container.InspectResponse) bool { return len(queries) == 0 }
	if err := d.engine.StreamLogs(t.Context(), io.Discard, "shop", options, isFirstRead); err != nil {
		t.Fatal(err)
	}
	if len(queries) != 2 {
		t.Fatalf("the log was opened %d times, want 2", len(queries))
	}
	first, second := <-queries, <-queries
	if first.Get("tail") != "5" || first.Get("follow") != "1" || second.Get("tail") == "5" {
		t.Errorf("the queries are %v and %v", first, second)
	}
	for _, query := range []url.Values{first, second} {
		if query.Get("since") != "8000000000.000000007" || query.Get("timestamps") != "1" {
			t.Errorf("the query is %v", query)
		}
	}
}
