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

// states returns the data of the events that a caller gets in two and a half seconds, until the edge stops.
func states(
	t *testing.T, peer string, lengths func(context.Context) (map[string]uint64, error),
) (b *bundle, all []string) {
	t.Helper()
	b = setup(t)
	ending := make(chan struct{})
	viewers := quota.NewPool("streams", 1, quota.Rule{Percent: 100, Log: slog.New(slog.DiscardHandler)})
	b.api.HandleStatusStream(httpapi.StatusStream{Lengths: lengths, Viewers: viewers, Ending: ending})
	var other sync.WaitGroup
	other.Go(func() {
		defer close(ending)
		<-time.After(2500 * time.Millisecond)
		if w := do(b.api.Public(), peer, "GET", "/status-functions-stream"); w.Code != http.StatusTooManyRequests {
			t.Errorf("one stream too many: %d", w.Code)
		}
	})
	w := do(b.api.Public(), peer, "GET", "/status-functions-stream?activity=false")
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

func TestTheStatusStreamTellsInsidersOfQueuesAndPods(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked := uint64(0)
		_, all := states(t, insider, func(context.Context) (map[string]uint64, error) {
			asked++
			if asked == 3 {
				return nil, io.EOF
			}
			return map[string]uint64{"fibonacci": asked, "shady": 7}, nil
		})
		for i, want := range []string{ // shady is of another namespace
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

func TestTheStatusStreamTellsStrangersWhatTheListDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, all := states(t, outsider, func(context.Context) (map[string]uint64, error) {
			t.Error("a stranger makes the edge ask the queue")
			return nil, io.EOF
		})
		list := do(b.api.Public(), outsider, "GET", "/status-functions").Body.String()
		if want := `{"Functions":` + list + `,"Queues":[]}`; all[0] != want {
			t.Errorf("%s, want %s", all[0], want)
		}
	})
}
