package httpapi_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

// readStateEvents opens the status stream, shuts the edge down after 2.5 seconds, and returns the data of the
// events received. It also checks that a second stream exceeds the limit.
func readStateEvents(
	t *testing.T, peer string, lengths func(context.Context) (map[string]uint64, error),
) (b *fixture, all []string) {
	t.Helper()
	b = setup(t)
	shutdown := make(chan struct{})
	viewers := quota.NewPool("streams", 1, quota.Rule{Percent: 100, Log: slog.New(slog.DiscardHandler)})
	b.api.HandleStatusStream(httpapi.StatusStream{Lengths: lengths, Viewers: viewers, Shutdown: shutdown})
	var other sync.WaitGroup
	other.Go(func() {
		defer close(shutdown)
		<-time.After(2500 * time.Millisecond)
		if w := doRequest(b.api.Public(), peer, "GET", "/status-functions-stream"); w.Code != http.StatusTooManyRequests {
			t.Errorf("one stream too many: %d", w.Code)
		}
	})
	w := doRequest(b.api.Public(), peer, "GET", "/status-functions-stream?activity=false")
	other.Wait()
	for event := range strings.SplitSeq(strings.TrimSuffix(w.Body.String(), "\n\n"), "\n\n") {
		data, ok := strings.CutPrefix(event, "event: state\ndata: ")
		if !ok || w.Header().Get("Content-Type") != "text/event-stream" {
			t.Fatalf("%d %v: %q", w.Code, w.Header(), event)
		}
		all = append(all, data)
	}
	if len(all) != 3 {
		t.Fatalf("%d events, want one at once and one each second: %q", len(all), all)
	}
	return b, all
}

func TestStatusStreamShowsQueuesAndPodsToInternalCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		requests := uint64(0)
		_, all := readStateEvents(t, internalPeer, func(context.Context) (map[string]uint64, error) {
			requests++
			if requests == 3 {
				return nil, io.EOF
			}
			return map[string]uint64{"fibonacci": requests, "shady": 7}, nil
		})
		for i, want := range []string{ // shady is in another namespace
			`"Queues":[{"Name":"fibonacci","Length":1},{"Name":"secret","Length":0}]}`,
			`"Queues":[{"Name":"fibonacci","Length":2},{"Name":"secret","Length":0}]}`,
			`"Queues":[]}`,
		} {
			pods := `"Pods":[{"Name":"r","Status":"Running","Ready":true},` +
				`{"Name":"s","Status":"Starting","Ready":false}]`
			if !strings.HasSuffix(all[i], want) || !strings.Contains(all[i], pods) ||
				strings.Contains(all[i], "10.0.0.") {
				t.Errorf("event %d: %s, want %s at the end", i, all[i], want)
			}
		}
	})
}

func TestStatusStreamShowsOnlyStatusListToExternalCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, all := readStateEvents(t, externalPeer, func(context.Context) (map[string]uint64, error) {
			t.Error("an external caller caused a request to the queue")
			return nil, io.EOF
		})
		list := doRequest(b.api.Public(), externalPeer, "GET", "/status-functions").Body.String()
		if want := `{"Functions":` + list + `,"Queues":[]}`; all[0] != want {
			t.Errorf("%s, want %s", all[0], want)
		}
	})
}
