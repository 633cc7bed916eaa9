package statusapi_test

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

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

type lengthsFunc func(context.Context) (map[string]uint64, error)

func (f lengthsFunc) Read(ctx context.Context) (map[string]uint64, error) { return f(ctx) }

// readStateEvents opens the status stream, shuts the edge down after 2.5 seconds, and returns the data of the
// events received. It also checks that a second stream exceeds the limit.
func readStateEvents(t *testing.T, peer string, queueLengths lengthsFunc) (fx *apitest.Fixture, events []string) {
	t.Helper()
	fx = apitest.NewFixture(t)
	fx.API.RequestCounters = &counters.Requests{}
	shutdown := make(chan struct{})
	streamSlots := quota.NewPool("streams", 1, quota.Rule{Percent: 100, Log: slog.New(slog.DiscardHandler)})
	statusapi.RegisterStream(fx.API, statusapi.Stream{
		QueueLengths: queueLengths,
		StreamSlots:  streamSlots,
		Shutdown:     shutdown,
	})
	var secondClient sync.WaitGroup
	secondClient.Go(func() {
		defer close(shutdown)
		<-time.After(2500 * time.Millisecond)
		if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET",
			"/status-functions-stream"); w.Code != http.StatusTooManyRequests {
			t.Errorf("one stream too many: %d", w.Code)
		}
	})
	w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/status-functions-stream?activity=false")
	secondClient.Wait()
	for event := range strings.SplitSeq(strings.TrimSuffix(w.Body.String(), "\n\n"), "\n\n") {
		data, ok := strings.CutPrefix(event, "event: state\ndata: ")
		if got := w.Header().Get("Content-Type"); got != "text/event-stream" {
			t.Fatalf("status stream: status %d, Content-Type %q; want text/event-stream", w.Code, got)
		}
		if !ok {
			t.Fatalf("status stream sent %q, want a state event", event)
		}
		events = append(events, data)
	}
	if len(events) != 3 {
		t.Fatalf("%d events, want one at once and one each second: %q", len(events), events)
	}
	return fx, events
}

func TestStatusStreamShowsQueuesAndPodsToInternalCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		requests := uint64(0)
		_, events := readStateEvents(t, apitest.InternalPeer, func(context.Context) (map[string]uint64, error) {
			requests++
			if requests == 3 {
				return nil, io.EOF
			}
			return map[string]uint64{"fibonacci": requests, "shady": 7}, nil
		})
		for i, want := range []string{ // the function "shady" is in another namespace, so its queue is hidden
			`"Queues":[{"Name":"fibonacci","Length":1},{"Name":"secret","Length":0}]}`,
			`"Queues":[{"Name":"fibonacci","Length":2},{"Name":"secret","Length":0}]}`,
			`"Queues":[]}`,
		} {
			pods := `"Pods":[{"Name":"r","Status":"Running","Ready":true},` +
				`{"Name":"s","Status":"Starting","Ready":false}]`
			if !strings.HasSuffix(events[i], want) || !strings.Contains(events[i], pods) ||
				strings.Contains(events[i], "10.0.0.") {
				t.Errorf("event %d: %s, want %s at the end", i, events[i], want)
			}
		}
	})
}

func TestStatusStreamShowsOnlyStatusListToExternalCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx, events := readStateEvents(t, apitest.ExternalPeer, func(context.Context) (map[string]uint64, error) {
			t.Error("an external caller caused a request to the queue")
			return nil, io.EOF
		})
		list := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/status-functions").Body.String()
		if want := `{"Functions":` + list + `,"Queues":[]}`; events[0] != want {
			t.Errorf("%s, want %s", events[0], want)
		}
	})
}

func TestLifetimeOfStatusStreamIsNoLatency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		noQueues := func(context.Context) (map[string]uint64, error) { return map[string]uint64{}, nil }
		fx, _ := readStateEvents(t, apitest.InternalPeer, noQueues)
		var streams counters.ClassStats
		for route := range fx.API.RequestCounters.All {
			streams.Add(route.Calls.Stats()[counters.Successful])
		}
		if got := streams.CumulativeCounts[0]; got != 1 {
			t.Errorf("streams with a latency of at most 1 ms = %d, want 1", got)
		}
	})
}
