package transparency

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// These are restarts too.
const (
	forRollingRestart stopReason = "rolling-restart"
	forEarlierRestart stopReason = "earlier-restart" // it is already waiting for a request when the exchange begins
)

var drainTimeout = shortened(5 * time.Minute)

// isFeed reports whether the exchange is a gRPC stream, or a response without a length to a GET, that sends a message.
func (r request) isFeed() bool {
	return r.Down.Count > 0 && (r.grpc || (r.Down.Chunked && r.Up.Count == 0))
}

// A bystanderCase is a stop that meets open and silent exchanges, while another caller keeps calling.
type bystanderCase struct {
	scenario // describes the function
	reason   stopReason
	open     []request
	// isEndless is true if the exchanges stay open until the stop has ended them. Others must end complete.
	isEndless bool
}

// bystanderCases cross every reason for stopping with every exchange. In the short run, the exchanges that a stop
// treats alike share a function.
func bystanderCases() []bystanderCase {
	kinds := maps.Clone(exchanges)
	kinds["feed"] = request{plan: plan{Down: chunked}}
	kinds["completion"] = request{plan: plan{Up: oneMessage, Down: chunked}}
	byName := map[string]bystanderCase{}
	for _, reason := range []stopReason{
		forSleep, forScaleIn, forAutoscaling, forRestart, forEarlierRestart, forRollingRestart, forPause, forGroup, forWatch,
	} {
		for kind, r := range kinds {
			isEndless := false
			switch reason {
			case forRestart, forWatch:
				isEndless = true
			case forGroup, forEarlierRestart:
				isEndless = r.isFeed() || r.isStanding()
			}
			if !isFullSize && reason == forEarlierRestart && !isEndless {
				continue // held calls are released too close to their shortened timeout for a busy machine
			}
			if !isFullSize {
				kind = fmt.Sprint("endless=", isEndless)
			}
			name := fmt.Sprint(reason, ",", kind)
			c := bystanderCase{reason: reason, open: append(byName[name].open, r), isEndless: isEndless}
			c.name = name
			c.setting = setting{byHost, eventLoop, alone, concurrent, justWoken}
			c.stopFor(reason)
			byName[name] = c
		}
	}
	return slices.Collect(maps.Values(byName))
}

// TestBystander checks that one caller's open exchange never fails another caller. The scaler's timers are shortened
// like the edge's, so that a drain outlasts a held call as it does by default.
func TestBystander(t *testing.T) {
	fx := newFixture(t)
	fx.scalerScript = fmt.Sprintf(`exec '%s' "$@"`, fx.program(t, "scaler"))
	t.Parallel() // with TestTransparency, which must not compete with the builds above
	cases := bystanderCases()
	var scenarios []scenario
	for _, c := range cases {
		scenarios = append(scenarios, c.scenario)
	}
	st := fx.start(t, scenarios)
	var running sync.WaitGroup
	starting := make(chan struct{}, 2*maxStarting) // each case runs only through the edge
	for _, c := range cases {
		starting <- struct{}{}
		onStarted := sync.OnceFunc(func() { <-starting })
		running.Go(func() {
			defer onStarted()
			t.Run(c.name, func(t *testing.T) { c.run(t, &batch{stack: st}, onStarted) })
		})
	}
	running.Wait()
}

func (c bystanderCase) run(t *testing.T, b *batch, onStarted func()) {
	ctx, cancel := context.WithTimeout(t.Context(), drainTimeout+2*testkit.Deadline)
	defer cancel()
	gate := newID() + "-end"
	results := c.beginStop(ctx, t, b, gate)
	onStarted()
	via := b.route(c.scenario)
	want := newClient(ctx, b.direct[concurrent]).do(request{}).outcome()
	hold := outlasting
	maxWait := 15 * time.Second
	switch c.reason {
	case forPause:
		want = "503 complete"
	case forGroup:
		via.host = c.rival() + ".example.com"
		hold = responseTimeout * 2 / 5 // longer than the silence of a feed, and the time of a standing connection
		maxWait = responseTimeout / 2
	case forEarlierRestart:
		maxWait = responseTimeout
	}
	if !c.isEndless {
		defer time.AfterFunc(hold, func() { b.openGate(gate) }).Stop()
	}
	var longestWait time.Duration
	for isLast := false; !isLast; notify.Sleep(ctx, time.Second) {
		isLast = b.openCount.Load() == 0
		bystander := newClient(ctx, via)
		startedAt := time.Now()
		seen := bystander.do(request{target: "/bystander"})
		bystander.close()
		longestWait = max(longestWait, time.Since(startedAt))
		if seen.outcome() != want {
			_, explanation, _ := b.Get(0, "/explain/"+c.function())
			t.Fatalf("the bystander saw %v after %s, want %s\n%.1000s", seen, time.Since(startedAt), want, explanation)
		}
	}
	testkit.CheckDuration(t, "the bystander's longest wait", longestWait, maxWait)
	for range cap(results) {
		if err := <-results; err != nil && !c.isEndless {
			t.Error(err)
		}
	}
}

// beginStop returns when the exchanges are open and the stop waits for them.
func (c bystanderCase) beginStop(ctx context.Context, t *testing.T, b *batch, gate string) <-chan error {
	command := c.reason
	if strings.HasSuffix(string(command), string(forRestart)) {
		command = forRestart
	}
	if c.reason == forRollingRestart {
		c.stop = forScaleIn // which also begins with two replicas
	}
	if c.stop.leavesOneReplica() {
		c.open = slices.Repeat(c.open, 2)
	}
	awakeGate := gate + "-awake"
	defer b.openGate(awakeGate)
	awake := c.openExchanges(ctx, t, b, awakeGate, request{target: "/awake", plan: plan{Down: oneMessage}})
	b.wake(t, c.scenario)
	var results <-chan error
	if c.reason != forEarlierRestart {
		results = c.openExchanges(ctx, t, b, gate, c.open...)
		b.openGate(awakeGate)
		harness.Must(t, <-awake)
	}
	b.beginStop(t, c.scenario, command)
	if c.reason != forWatch && c.reason != forGroup { // the scaler does not drain, or the bystander makes it
		harness.Must(t, b.awaitDrain(ctx, c.scenario))
	}
	if c.reason == forPause || c.reason == forEarlierRestart {
		harness.WaitForTable(t, b.Cluster)
	}
	if c.reason == forEarlierRestart {
		results = c.openExchanges(ctx, t, b, gate, c.open...)
	}
	return results
}

// openExchanges returns when the requests have reached the application. The channel gets one result for each, which is
// an error if it was cut although it is no standing connection.
func (c bystanderCase) openExchanges(
	ctx context.Context, t *testing.T, b *batch, gate string, requests ...request,
) <-chan error {
	results := make(chan error, len(requests))
	var ids []string
	for _, r := range requests {
		r.ID = newID()
		r.Gate = gate
		ids = append(ids, r.ID)
		b.openCount.Add(1)
		go func() {
			defer b.openCount.Add(-1)
			caller := newClient(ctx, b.route(c.scenario))
			defer caller.close()
			var err error
			if seen := caller.do(r); seen["response end"] != "complete" && !r.isStanding() {
				script, _ := json.Marshal(r.plan)
				err = fmt.Errorf("the exchange %s ended as %v", script, seen)
			}
			results <- err
		}()
	}
	b.With(t).Eventually(testkit.Deadline, "the exchanges reach the application", func() error {
		for _, id := range ids {
			if runs, _ := readRecord(b.dir, id); runs == 0 {
				return harness.ErrConditionNotMet
			}
		}
		return nil
	})
	return results
}
